//! What stands on the screen: lines of text, as wide as the terminal. Signs and words say everything; bold only helps.

use {
    crate::commands::date,
    tandem_admin::pair::{Level, MachineLine, PairReport, SlotLine, VoteFate},
    tandem_types::UnixMillis,
};

/// `notice`: what the last key has brought, in place of the events.
pub fn lines(report: &PairReport, width: usize, height: usize, notice: &[String]) -> Vec<String> {
    let mark = match report.headline.level {
        Level::Fine => "  ",
        Level::Warn => "? ",
        Level::Bad => "! ",
    };
    let identity = report.node.pair_identity.as_ref().unwrap_or(&report.node.identity);
    let mut lines = vec![
        bold(&fit(&format!("Tandem {identity}"), width)),
        bold(&fit(&format!("{mark}{}", report.headline.text), width)),
        String::new(),
    ];
    lines.extend(machines(&report.machines, width));
    lines.push(String::new());
    lines.extend(strip(&report.slots, width));
    lines.push(String::new());
    lines.extend(facts(report).into_iter().map(|line| fit(&line, width)));
    lines.push(String::new());
    let room = height.saturating_sub(lines.len() + 2);
    let below = if notice.is_empty() { [problems(report), events(report)].concat() } else { notice.to_vec() };
    lines.extend(below.iter().flat_map(|line| wrapped(line, width)).take(room));
    lines.resize(height.saturating_sub(1).max(lines.len()), String::new());
    lines.push(fit("p plan   h take over here   o forbid or allow automatic failover   q quit", width));
    lines.truncate(height);
    lines
}

/// Side by side.
fn machines(machines: &[MachineLine], width: usize) -> Vec<String> {
    let column = width / machines.len().clamp(1, 3);
    let blocks: Vec<[String; 4]> = machines.iter().take(3).map(machine).collect();
    let line = |number: usize| {
        let cells = blocks.iter().map(|block| format!("{:<column$}", fit(&block[number], column.saturating_sub(1))));
        let line: String = cells.collect();
        // The roles.
        if number == 1 { bold(line.trim_end()) } else { line.trim_end().to_owned() }
    };
    (0..4).map(line).collect()
}

fn machine(machine: &MachineLine) -> [String; 4] {
    let here = if machine.is_here && machine.host != "this machine" { " (here)" } else { "" };
    let tip = match machine.tip {
        None => "not heard of any more".to_owned(),
        Some(tip) if machine.caught_up => format!("slot {tip}, caught up"),
        Some(tip) => format!("slot {tip}, not caught up"),
    };
    let term = machine.term.map_or(String::new(), |term| format!(", term {term}"));
    let auto = machine.auto.clone().unwrap_or_else(|| "automatic failover is off".to_owned());
    [format!("{}{here}", machine.host), format!("{}{term}", machine.role), tip, auto]
}

/// A row for each machine that had the identity, and one for its blocks.
fn strip(slots: &[SlotLine], width: usize) -> Vec<String> {
    let head = 14.min(width / 3);
    let slots = &slots[slots.len().saturating_sub(width.saturating_sub(head + 1))..];
    let Some((first, last)) = slots.first().zip(slots.last()) else { return vec!["No slot is final yet.".to_owned()] };
    let mut owners: Vec<&str> = slots.iter().map(owner).collect();
    owners.sort_unstable();
    owners.dedup();
    let row = |title: &str, sign: &dyn Fn(&SlotLine) -> char| {
        let signs: String = slots.iter().map(sign).collect();
        format!("{:<head$} {}", fit(title, head), signs.trim_end())
    };
    let legend = "+ vote counted, o paid, X lost, . open; # own block, - none";
    let mut lines = vec![fit(&format!("Slots {} to {}: {legend}", first.slot, last.slot), width)];
    lines.extend(owners.into_iter().map(|host| row(host, &|line| if owner(line) == host { vote(line) } else { ' ' })));
    lines.push(row("own blocks", &|line| match (line.leads, line.has_block) {
        (true, true) => '#',
        (true, false) => '-',
        (false, _) => ' ',
    }));
    lines
}

fn owner(line: &SlotLine) -> &str {
    line.owner.as_deref().unwrap_or("before")
}

fn vote(line: &SlotLine) -> char {
    match line.vote {
        Some(VoteFate::Counted) => '+',
        Some(VoteFate::Paid) => 'o',
        Some(VoteFate::Lost) => 'X',
        None => '.',
    }
}

fn facts(report: &PairReport) -> Vec<String> {
    let node = &report.node;
    let next = node
        .next_leader_slot
        .map_or(String::new(), |next| format!("; next own slots in {} (from {next})", next.saturating_sub(node.tip)));
    let chain = format!("final {}, newest here {}, {} peers{next}", node.root, node.tip, node.peers);
    let votes = node.standing.as_ref().map(|standing| standing.recent).map(|recent| {
        let (counted, paid, lost) = (recent.in_certificate, recent.in_reward, recent.lost);
        format!("votes of {} slots: {counted} counted, {paid} paid, {lost} lost", counted + paid + lost)
    });
    let hold = report.store.as_ref().filter(|store| store.held).and_then(|store| store.hold.as_ref());
    let hold = hold.map(|hold| {
        let until = hold.until.map_or("with no end".to_owned(), |until| format!("until {}", date(until)));
        format!("automatic failover is forbidden {until} by {}: {}", hold.by, hold.reason)
    });
    let earned = Some(node.earnings.total)
        .filter(|total| total.blocks > 0)
        .map(|total| format!("earned here in {}", total.summary()));
    let engine = node.block_engine.as_ref().map(|engine| format!("block engine: {}", engine.summary()));
    [Some(chain), votes, earned, engine, hold].into_iter().flatten().collect()
}

fn problems(report: &PairReport) -> Vec<String> {
    let lines = report
        .machines
        .iter()
        .flat_map(|machine| machine.problems.iter().map(|problem| format!("PROBLEM on {}: {problem}", machine.host)));
    lines.collect()
}

fn events(report: &PairReport) -> Vec<String> {
    let said = report.events.iter().rev().flat_map(|event| {
        let at = date(UnixMillis(event.at_unix_ms));
        let slot = event.slot_at_claim.map_or(String::new(), |slot| format!(" at slot {slot}"));
        let ended = event.ended.as_ref().map(|why| format!("    it ended: {why}"));
        [Some(format!("{at} {}: {}{slot}", event.host, event.what)), ended]
    });
    said.flatten().collect()
}

/// Cut, with a sign that it was. What machines say of themselves may hold anything, and moves no cursor here.
fn fit(text: &str, width: usize) -> String {
    let clean = text.chars().map(|sign| if sign.is_control() { ' ' } else { sign });
    if text.chars().count() <= width {
        return clean.collect();
    }
    clean.take(width.saturating_sub(1)).chain(['…']).collect()
}

fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let last = lines.last_mut().expect("invariant: there is one from the start");
        if !last.is_empty() && last.chars().count() + word.chars().count() + 1 > width {
            lines.push(format!("    {word}"));
        } else {
            if !last.is_empty() {
                last.push(' ');
            }
            last.push_str(word);
        }
    }
    lines.into_iter().map(|line| fit(&line, width)).collect()
}

fn bold(text: &str) -> String {
    format!("\x1b[1m{text}")
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_admin::{pair::Headline, status::NodeStatus},
        tandem_identity::Vault,
        tandem_types::Keypair,
    };

    fn machine(host: &str, is_here: bool, role: &str) -> MachineLine {
        MachineLine {
            host: host.into(),
            is_here,
            role: role.into(),
            identity: host.into(),
            tip: Some(7),
            caught_up: true,
            term: (role == "ACTIVE").then_some(3),
            auto: None,
            version: None,
            problems: Vec::new(),
            is_unfit: false,
        }
    }

    fn report() -> PairReport {
        let slots = (0..200).map(|slot| SlotLine {
            slot,
            owner: Some(if slot < 180 { "tandem-a" } else { "tandem-b" }.to_owned()),
            leads: slot % 20 < 4,
            has_block: slot % 20 != 3,
            vote: (slot < 192).then_some(if slot == 180 { VoteFate::Lost } else { VoteFate::Counted }),
        });
        PairReport {
            at_unix_ms: 0,
            headline: Headline { level: Level::Bad, text: "it is\x1b[2J silent".into() },
            machines: vec![machine("tandem-b", true, "ACTIVE"), machine("tandem-a", false, "STANDBY")],
            node: NodeStatus::starting(&Vault::new(Keypair::new())),
            store: None,
            store_error: None,
            events: Vec::new(),
            slots: slots.collect(),
        }
    }

    #[test]
    fn eighty_columns_and_twenty_four_lines_are_enough() {
        for (width, height) in [(80, 24), (60, 20), (200, 60)] {
            let shown = lines(&report(), width, height, &[]);
            assert_eq!(shown.len(), height);
            let plain: Vec<String> = shown.iter().map(|line| line.replace("\x1b[1m", "")).collect();
            assert!(plain.iter().all(|line| line.chars().count() <= width), "{plain:#?}");
            assert!(plain[1].starts_with("! it is [2J silent"), "a name moves no cursor: {:?}", plain[1]);
            assert!(plain.iter().any(|line| line.contains("ACTIVE, term 3") && line.contains("STANDBY")));
            let row = plain.iter().find(|line| line.starts_with("tandem-b ") && line.contains('+')).unwrap();
            assert!(row.ends_with("X+++++++++++........"), "{row}");
        }
    }

    #[test]
    fn the_problems_of_the_other_machine_are_shown() {
        let mut report = report();
        report.machines[1].problems.push("UDP port 8001 is not reachable".into());
        assert!(
            lines(&report, 80, 24, &[]).contains(&"PROBLEM on tandem-a: UDP port 8001 is not reachable".to_owned())
        );
    }

    #[test]
    fn what_a_key_has_brought_stands_in_place_of_the_events() {
        let shown = lines(&report(), 80, 40, &["word ".repeat(40)]);
        assert!(shown.iter().filter(|line| line.contains("word")).count() >= 3);
    }
}
