//! Server side of the control socket.

use std::sync::Arc;

use anyhow::Context;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

use super::RunningInfra;
use crate::cluster_api::Installer;
use crate::control::{ExecOutput, Request, Response, StartUp};
use crate::faults::{FaultInjector, Target};
use crate::hosts::Host;
use crate::real_hosts::registry;
use crate::status::{HostRow, StatusReport};

/// Start-up progress so far.
type Steps = watch::Receiver<Vec<StartUp>>;
/// The infrastructure, once it is up.
type InfraWatch = watch::Receiver<Option<Arc<RunningInfra>>>;

/// Serves the control socket until accept fails.
pub(super) async fn serve(
    listener: UnixListener,
    steps: Steps,
    infra: InfraWatch,
) -> anyhow::Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        let (steps, infra) = (steps.clone(), infra.clone());
        tokio::spawn(async move {
            if let Err(error) = serve_connection(stream, steps, infra).await {
                tracing::debug!("control connection: {error:#}");
            }
        });
    }
}

async fn serve_connection(
    stream: UnixStream,
    steps: Steps,
    infra: InfraWatch,
) -> anyhow::Result<()> {
    let (input, mut output) = stream.into_split();
    let mut lines = BufReader::new(input).lines();
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line) {
            Ok(Request::Follow) => follow(&mut output, steps.clone()).await?,
            Ok(request) => {
                let up = infra.borrow().clone();
                let response = match up.context("the infrastructure is not up yet") {
                    Ok(infra) => handle(&infra, request).await,
                    Err(error) => Response::from_result::<()>(Err(error)),
                };
                send(&mut output, &response).await?;
            }
            Err(error) => send(&mut output, &Response::Error(error.to_string())).await?,
        }
    }
    Ok(())
}

/// Sends every step, the last of which is Ready or Failed.
async fn follow(output: &mut OwnedWriteHalf, mut steps: Steps) -> anyhow::Result<()> {
    let mut sent = 0;
    loop {
        let new: Vec<_> = steps
            .borrow_and_update()
            .iter()
            .skip(sent)
            .cloned()
            .collect();
        for step in new {
            sent += 1;
            let last = !matches!(step, StartUp::Step(_));
            send(output, &Response::from_result(Ok(step))).await?;
            if last {
                return Ok(());
            }
        }
        steps.changed().await?;
    }
}

async fn handle(infra: &RunningInfra, request: Request) -> Response {
    match request {
        Request::Follow => Response::Error("follow is a streaming request".to_owned()),
        Request::Status => Response::from_result(Ok(status(infra))),
        Request::Fault(fault) => {
            tracing::info!(?fault, "fault");
            let injector = FaultInjector {
                ctx: &infra.ctx,
                hosts: &infra.hosts,
                real_hosts: &infra.real_hosts,
                supervisor: &infra.supervisor,
            };
            Response::from_result(injector.inject(fault).await)
        }
        Request::OperatorBinary(binary) if infra.ctx.options.real.is_some() => {
            Response::from_result(registry::push_operator(&infra.ctx.run, &binary).await)
        }
        Request::OperatorBinary(binary) => {
            infra
                .ctx
                .images
                .send_modify(|images| images.set_operator(&binary));
            Response::from_result(Ok(()))
        }
        Request::Image(repository, binary) => {
            infra
                .ctx
                .images
                .send_modify(|images| images.set_binary(&repository, binary));
            Response::from_result(Ok(()))
        }
        Request::ClusterApi(options) => {
            let installer = Installer {
                ca: &infra.ca,
                kubectl: &infra.kubectl,
                images: &infra.ctx.images,
            };
            Response::from_result(installer.install(&options).await)
        }
        Request::MachineExec(target, argv) => {
            Response::from_result(exec(infra, &target, &argv).await)
        }
    }
}

async fn exec(
    infra: &RunningInfra,
    target: &Target,
    argv: &[String],
) -> anyhow::Result<ExecOutput> {
    let Target { namespace, name } = target;
    let mut hosts = infra.real_hosts.iter();
    let output = match hosts.find(|(host, _)| namespace.is_empty() && host.name == *name) {
        Some((_, machine)) => machine.exec(argv).await?,
        None => infra.ctx.vms.exec(namespace, name, argv).await?,
    };
    Ok(ExecOutput {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

fn status(infra: &RunningInfra) -> StatusReport {
    let row = |host: &Host, power| HostRow {
        name: host.name.clone(),
        zone: host.zone.to_owned(),
        power,
    };
    let fake = infra.hosts.rows();
    let real = infra.real_hosts.iter();
    let hosts = (fake.iter().map(|(host, power)| row(host, *power)))
        .chain(real.map(|(host, machine)| row(host, machine.exit_state().is_none())));
    let mut guests = infra.ctx.vms.rows();
    guests.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    let images = infra.ctx.options.images();
    StatusReport {
        hosts: hosts.collect(),
        guests,
        programs: infra.supervisor.rows(),
        images: images.map(|image| image.reference.clone()).collect(),
        kubeconfig: infra.ctx.run.kubeconfig(),
        logs: infra.ctx.run.logs(),
    }
}

async fn send(output: &mut OwnedWriteHalf, response: &Response) -> anyhow::Result<()> {
    let mut line = serde_json::to_vec(response)?;
    line.push(b'\n');
    output.write_all(&line).await?;
    Ok(())
}
