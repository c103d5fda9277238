//! `cargo xtask follow gates` prints how the feature gates changed between two agave releases, and which we must add.

use {
    super::{
        Releases,
        crates::{self, fetch_all, fetch_feature_set},
        gate_list::{self, ListedGate},
        readers::Readers,
        table::{self, Row},
    },
    crate::tidy,
    anyhow::Result,
    std::{collections::BTreeSet, fmt::Write},
};

/// Prints the feature gates that changed between two agave releases, and the lines to add to our own gate tables.
pub fn run(releases: &Releases) -> Result<()> {
    let root = tidy::root()?;
    let Releases { old, new } = releases;
    let lists = [gate_list::read(&fetch_feature_set(old)?)?, gate_list::read(&fetch_feature_set(new)?)?];
    let crates = fetch_all(&root, &[old, new])?;
    let readers = [Readers::of(&crates, 0)?, Readers::of(&crates, 1)?];
    let table = table::load(&root)?;
    println!("{} {old} has {} gates, {new} has {}.", crates::FEATURE_SET, lists[0].len(), lists[1].len());
    print!("{}", Changes::between(&lists, &readers).render(&readers, &table, [old, new]));
    Ok(())
}

/// The differences between the feature gates of two releases.
struct Changes<'a> {
    new: Vec<&'a ListedGate>,
    /// The old and the new entry of each gate whose id changed.
    rekeyed: Vec<(&'a ListedGate, &'a ListedGate)>,
    gone: Vec<&'a ListedGate>,
    /// The feature gates that agave still lists, but whose behaviour now applies whether or not they are active.
    always: Vec<&'a ListedGate>,
}

impl<'a> Changes<'a> {
    fn between([old, new]: &'a [Vec<ListedGate>; 2], [then, now]: &[Readers; 2]) -> Self {
        let ids = |list: &'a [ListedGate]| list.iter().map(|gate| &*gate.id).collect::<BTreeSet<_>>();
        let (before, after) = (ids(old), ids(new));
        let mut gone: Vec<_> = old.iter().filter(|gate| !after.contains(&*gate.id)).collect();
        let (mut came, mut rekeyed) = (Vec::new(), Vec::new());
        for gate in new.iter().filter(|gate| !before.contains(&*gate.id)) {
            let is_it = |old: &&ListedGate| old.name == gate.name || old.simd.is_some() && old.simd == gate.simd;
            match gone.iter().position(is_it) {
                Some(index) => rekeyed.push((gone.remove(index), gate)),
                None => came.push(gate),
            }
        }
        let could_be_off = |gate: &&ListedGate| {
            let had_field = old.iter().any(|old| old.id == gate.id && old.has_field);
            had_field && !gate.has_field || then.is_read(&gate.name) && !now.is_read(&gate.name)
        };
        let always = new.iter().filter(|gate| before.contains(&*gate.id)).filter(could_be_off).collect();
        Self { new: came, rekeyed, gone, always }
    }

    fn render(&self, [then, now]: &[Readers; 2], table: &[Row], [last, release]: [&str; 2]) -> String {
        let mut summary = String::new();
        let mut part = |title: &str, lines: Vec<String>| {
            let lines = if lines.is_empty() { vec!["none".to_owned()] } else { lines };
            writeln!(summary, "\n{title}\n  {}", lines.join("\n  ")).expect("invariant: a string takes all");
        };
        let one = |gate: &ListedGate| {
            let simd = gate.simd.map_or(String::new(), |simd| format!(", SIMD-{simd:04}"));
            let field = if gate.has_field { "a field of the snapshot" } else { "no field" };
            format!("{} {}{simd}, {field}, read by {}: {}", gate.name, gate.id, now.who(&gate.name), gate.text)
        };
        let rekeyed = |(old, new): &(&ListedGate, &ListedGate)| format!("{} (was {} {})", one(new), old.name, old.id);
        let always =
            |gate: &&ListedGate| format!("{} {} (read by {} before)", gate.name, gate.id, then.who(&gate.name));
        part("New", self.new.iter().copied().map(one).collect());
        part("Another id than before", self.rekeyed.iter().map(rekeyed).collect());
        part("Gone from the list", self.gone.iter().copied().map(one).collect());
        part(
            "Nobody asks for these any more: the rule holds always, or is gone",
            self.always.iter().map(always).collect(),
        );
        // A pre-release can be older than the last release, and have ids that were dropped since.
        let is_release = !release.contains('-');
        let rekeyed = self.rekeyed.iter().map(|(old, new)| if is_release { (*new, release) } else { (*old, last) });
        let with_rows = self.new.iter().map(|gate| (*gate, release)).chain(rekeyed);
        let row = |(gate, release): (&ListedGate, &str)| {
            let row = Row::new(gate, release);
            match table.iter().find(|there| there.id == gate.id) {
                Some(there) if row.is_of(there) => format!("{there} // already there"),
                Some(there) => format!("{row} // differs from the table: {there}"),
                None => row.to_string(),
            }
        };
        part(
            &format!("Rows for {}, until that release is the one followed", table::FILE),
            with_rows.map(row).collect(),
        );
        let read = |gate: &ListedGate| now.part(&gate.name);
        let rekeyed = self.rekeyed.iter().map(|(_, gate)| (if is_release { read(gate) } else { "without" }, *gate));
        // A rule of ours may keep reading its gate, because older ledgers need that.
        let settled = self.always.iter().filter(|gate| then.part(&gate.name) == "engine").map(|gate| ("always", *gate));
        let lines = self.new.iter().map(|gate| (read(gate), *gate)).chain(rekeyed).chain(settled);
        let lines = lines.map(|(part, gate)| format!("[{part}] {} = {:?}", key(&gate.name), gate.id));
        part(&format!("Lines for {}, with the newer engine", crate::gates::FILE), lines.collect());
        let gone = self.gone.iter().copied().chain(self.rekeyed.iter().map(|(gate, _)| *gate)).filter(|_| is_release);
        let minor = last.rsplit_once('.').map_or(last, |(minor, _)| minor);
        let line = |gate: &ListedGate| format!("{minor} {} {}", gate.name, gate.id);
        part("Lines for crates/bank/retired_gates.txt, with the newer engine", gone.map(line).collect());
        if !is_release && !self.rekeyed.is_empty() {
            summary.push_str("\nA pre-release may have an id that is older than the last release's: ask a cluster which one it has.\n");
        }
        summary
    }
}

fn key(name: &str) -> String {
    if name.contains(':') { format!("{name:?}") } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate(name: &str, id: &str, simd: Option<u16>, has_field: bool) -> ListedGate {
        ListedGate { name: name.into(), id: id.into(), simd, text: "text".into(), has_field }
    }

    #[test]
    fn each_gate_is_told_once() {
        let old = vec![
            gate("same", "S1", Some(1), true),
            gate("moved", "M1", None, true),
            gate("renamed", "R1", Some(7), true),
            gate("settled", "D1", Some(3), true),
            gate("dropped", "G1", None, false),
        ];
        let new = vec![
            gate("same", "S1", Some(1), true),
            gate("moved", "M2", None, true),
            gate("renamed_2", "R2", Some(7), true),
            gate("settled", "D1", Some(3), false),
            gate("fresh", "F1", Some(1), true),
        ];
        let (lists, readers) = ([old, new], [Readers::default(), Readers::default()]);
        let changes = Changes::between(&lists, &readers);
        let names = |gates: &[&ListedGate]| gates.iter().map(|gate| gate.name.clone()).collect::<Vec<_>>();
        assert_eq!(
            (names(&changes.new), names(&changes.gone), names(&changes.always)),
            (vec!["fresh".into()], vec!["dropped".into()], vec!["settled".into()])
        );
        assert_eq!(
            changes.rekeyed.iter().map(|(old, new)| (&*old.id, &*new.id)).collect::<Vec<_>>(),
            [("M1", "M2"), ("R1", "R2")]
        );

        let there = Row::new(&lists[1][4], "4.5.0");
        let render = changes.render(&readers, std::slice::from_ref(&there), ["4.4.0", "4.5.0-alpha.4"]);
        assert!(render.contains(&format!("{there} // already there")) && !render.contains("const(\"M2\")"), "{render}");
        assert!(render.contains("const(\"M1\"), \"moved\"") && render.contains("[without] moved = \"M2\""), "{render}");
        let other = Row { simd: None, ..there.clone() };
        let render = changes.render(&readers, &[other], ["4.4.0", "4.5.0"]);
        assert!(
            render.contains(&format!("{there} // differs from the table: later(Pubkey::from_str_const(\"F1\")")),
            "{render}"
        );
        assert!(
            render.contains("\n  later(Pubkey::from_str_const(\"M2\"), \"moved\", None, \"4.5\", Rules::Announced),\n"),
            "{render}"
        );
        assert!(render.contains("[always] fresh = \"F1\""), "{render}");
        assert!(render.contains("\n  4.4 dropped G1\n  4.4 moved M1\n  4.4 renamed R1\n"), "{render}");
    }
}
