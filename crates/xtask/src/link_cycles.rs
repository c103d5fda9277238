//! Checks that the blocking channels between pipeline stages form no cycle, which would deadlock once they are full.

use {
    anyhow::{Context, Result, ensure},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        path::Path,
    },
};

const TOPOLOGY: &str = "crates/node/src/topology.rs";

/// Reports a cycle of blocking channels between stages, and any stage that could block on the gRPC stream.
pub fn check(root: &Path) -> Result<Vec<String>> {
    let text = fs::read_to_string(root.join(TOPOLOGY)).with_context(|| format!("reading {TOPOLOGY}"))?;
    let circle = circle(&waits(&text)?);
    let circles = circle.into_iter().map(|stages| format!("{TOPOLOGY}: {} wait for each other", stages.join(" -> ")));
    Ok(circles.chain(depends_on_stream(&text)).collect())
}

/// Reports a sender to the gRPC stream's channel that can block, because a vote must never wait for a subscriber.
fn depends_on_stream(text: &str) -> Option<String> {
    let end = text.lines().find(|line| line.ends_with("> => stream,") && !line.contains(": LossySender<"))?;
    Some(format!("{TOPOLOGY}: `{}` lets a stage depend on the stream", end.trim()))
}

/// Parses the node's `topology.rs`, and maps each stage to the stages whose full input channel can block it.
fn waits(text: &str) -> Result<BTreeMap<&str, BTreeSet<&str>>> {
    let table = |name: &str| {
        let begin = format!("\n{name}! {{\n");
        let (_, rest) = text.split_once(&begin).with_context(|| format!("{TOPOLOGY} has no table {name}!"))?;
        Ok::<_, anyhow::Error>(rest.split("\n}\n").next().unwrap_or_default())
    };
    // `name: item, capacity, "label" => reader;`
    let readers: BTreeMap<&str, &str> = table("links")?
        .lines()
        .filter_map(|line| {
            let (name, rest) = line.trim().split_once(": ")?;
            let (_, reader) = rest.strip_suffix(';')?.rsplit_once(" => ")?;
            Some((name, reader))
        })
        .collect();
    let mut found: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut stage = "";
    for line in table("outs")?.lines().map(str::trim) {
        if let Some((name, _)) = line.split_once(" writes ") {
            stage = name;
        } else if let Some((_, link)) =
            line.split_once(": BlockingSender<").and_then(|(_, rest)| rest.rsplit_once(" => "))
        {
            let link = link.trim_end_matches(',');
            let reader = readers.get(link).with_context(|| format!("{TOPOLOGY}: nobody reads {link}"))?;
            found.entry(stage).or_default().insert(reader);
        }
    }
    ensure!(!found.is_empty(), "{TOPOLOGY}: no stage waits for another: has the table another form now?");
    Ok(found)
}

/// Returns the stages of one cycle, with the first repeated at the end.
fn circle<'a>(waits: &BTreeMap<&'a str, BTreeSet<&'a str>>) -> Option<Vec<&'a str>> {
    fn walk<'a>(
        waits: &BTreeMap<&'a str, BTreeSet<&'a str>>,
        path: &mut Vec<&'a str>,
        done: &mut BTreeSet<&'a str>,
        stage: &'a str,
    ) -> bool {
        if path.contains(&stage) {
            path.push(stage);
            return true;
        }
        if !done.insert(stage) {
            return false;
        }
        path.push(stage);
        let found = waits.get(stage).into_iter().flatten().any(|next| walk(waits, path, done, next));
        if !found {
            path.pop();
        }
        found
    }
    let mut done = BTreeSet::new();
    waits.keys().find_map(|stage| {
        let mut path = Vec::new();
        walk(waits, &mut path, &mut done, stage).then(|| {
            let first = path.iter().position(|stage| Some(stage) == path.last()).unwrap_or(0);
            path.split_off(first)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLES: &str = "
links! {
    /// From the network.
    packets: Packet, 4_096 => gossip;
    gossip: Command, 1 => gossip;
    vote: VoteInput, 1 => vote;
    role: RoleInput, 1 => role;
}
outs! {
    gossip writes GossipOut {
        votes: BlockingSender<VoteInput> => vote,
        role: LossySender<RoleInput> => role,
    }
    vote writes VoteOut {
        role: ReplySender<RoleInput> => role,
    }
    role writes RoleOut {
        gossip: BlockingSender<Command> => gossip,
    }
}
";

    #[test]
    fn only_a_dropping_end_may_lead_to_the_stream() {
        assert_eq!(depends_on_stream("stream: LossySender<Event> => stream,"), None);
        assert!(depends_on_stream("stream: ReplySender<Event> => stream,").is_some());
    }

    #[test]
    fn a_circle_of_stages_that_wait_is_found_and_others_are_not() {
        assert_eq!(circle(&waits(TABLES).expect("tables")), None);
        let planted = TABLES.replace("ReplySender<RoleInput>", "BlockingSender<RoleInput>");
        assert_eq!(circle(&waits(&planted).expect("tables")), Some(vec!["gossip", "vote", "role", "gossip"]));
        let to_itself = TABLES.replace("ReplySender<RoleInput> => role", "BlockingSender<VoteInput> => vote");
        assert_eq!(circle(&waits(&to_itself).expect("tables")), Some(vec!["vote", "vote"]));
        assert!(waits("nothing of the kind").is_err());
        assert!(waits(&TABLES.replace("=> vote;", "vote;")).is_err(), "a row that is not understood");
    }
}
