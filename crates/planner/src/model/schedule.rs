//! Cron schedules, in UTC unless a time zone is given.

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff1::civil::DateTime;
use jiff1::tz::{Offset, TimeZone};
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

    /// Like [`Self::next`], on the clocks of `zone`. A time that they skip runs that much later, and
    /// one that they repeat runs once.
    pub fn next_in(&self, zone: &TimeZone, time: Timestamp) -> Option<Timestamp> {
        let instant = |second| jiff1::Timestamp::from_second(second).ok();
        let second = time.as_second();
        // Just after the clocks went forward, a skipped run is still to come.
        let before = zone.to_offset(instant(second - 2 * 3600)?);
        let time = instant(second)?;
        let mut civil = before.min(zone.to_offset(time)).to_datetime(time);
        loop {
            civil = self.0.find_next_occurrence(&civil, false).ok()?;
            let run = zone.to_timestamp(civil).ok()?;
            if run > time {
                return Timestamp::from_second(run.as_second()).ok();
            }
        }
    }
}

/// croner and kube use different versions of jiff.
fn to_civil(time: Timestamp) -> Option<DateTime> {
    let time = jiff1::Timestamp::from_second(time.as_second()).ok()?;
    Some(Offset::UTC.to_datetime(time))
}

fn from_civil(time: DateTime) -> Option<Timestamp> {
    Timestamp::from_second(Offset::UTC.to_timestamp(time).ok()?.as_second()).ok()
}
