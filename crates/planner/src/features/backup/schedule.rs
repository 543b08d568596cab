//! Cron schedules in UTC.

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff1::civil::DateTime;
use k8s_openapi::jiff::Timestamp;

pub(crate) struct Schedule(Cron);

impl Schedule {
    pub fn parse(text: &str) -> Result<Self, String> {
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed);
        // CronJob accepts `5/15`, `?` and `@midnight`.
        let text = text.replace("@midnight", "@daily").replace('?', "*");
        let cron = parser.sloppy_ranges(true).build().parse(&text);
        let schedule = Self(cron.map_err(|error| error.to_string())?);
        schedule
            .next(Timestamp::UNIX_EPOCH)
            .ok_or("it matches no date")?;
        Ok(schedule)
    }

    /// Returns the last run at or before `time`.
    pub fn latest(&self, time: Timestamp) -> Option<Timestamp> {
        from_civil(
            self.0
                .find_previous_occurrence(&to_civil(time)?, true)
                .ok()?,
        )
    }

    /// Returns the first run after `time`.
    pub fn next(&self, time: Timestamp) -> Option<Timestamp> {
        from_civil(self.0.find_next_occurrence(&to_civil(time)?, false).ok()?)
    }
}

/// croner and kube use different versions of jiff.
fn to_civil(time: Timestamp) -> Option<DateTime> {
    time.strftime("%FT%T").to_string().parse().ok()
}

fn from_civil(time: DateTime) -> Option<Timestamp> {
    format!("{time}Z").parse().ok()
}
