//! `validator monitoring`: provides the Prometheus and Grafana files that match this version's metrics.

use crate::args::Monitoring;

/// Prints the alert rules or the dashboard to standard output.
pub fn monitoring(print: Monitoring) {
    let file = match print {
        Monitoring::Alerts => ALERTS,
        Monitoring::Dashboard => include_str!("../../../packaging/grafana/tandem.json"),
    };
    print!("{file}");
}

const ALERTS: &str = include_str!("../../../packaging/prometheus/tandem.rules.yml");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_alert_has_its_row_in_the_book() {
        let page = include_str!("../../../docs/book/src/alerts.md");
        let first_cells = page.lines().filter_map(|line| line.split('|').nth(1));
        let names = first_cells.flat_map(|cell| cell.split(',')).map(str::trim);
        let mut explained: Vec<&str> = names.filter(|name| name.starts_with("Tandem")).collect();
        let mut alerts: Vec<&str> = ALERTS.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
        explained.sort_unstable();
        alerts.sort_unstable();
        assert_eq!(explained, alerts);
    }
}
