//! Tests a pair whose primary has a child signer, and whose secondary has a signer service and no staked key file.

use {
    crate::VALIDATOR,
    std::{fs, io::Write, os::unix::net::UnixStream, time::Instant},
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{Cluster, ClusterSpec, LIMIT, Process, Slots, Stake, active, standing_by},
};

fn wait_for_red_check(cluster: &mut Cluster, text: &str) -> Result<(), Failure> {
    let has_it =
        |cluster: &Cluster| Ok(format!("{:?}", cluster.status("primary")?.health).contains(text).then_some(()));
    cluster.until("the other machine reports the fault", has_it)
}

fn fails_over(cluster: &mut Cluster, from: &str, to: &str, cause: &str) -> Result<(), Failure> {
    let began = Instant::now();
    cluster.wait(to, "taken over", active)?;
    println!("{cause}: the standby has taken over after {:.1?}", began.elapsed());
    cluster.gone(from, &[Status::Failed], LIMIT)?;
    assert!(cluster.node(from).last_run_log().contains(cause));
    cluster.wait_for_counted_vote(to, Slots(200))
}

#[test]
fn the_standby_takes_over_from_a_hung_or_dead_signer_once_it_has_its_key() -> Result<(), Failure> {
    let spec = ClusterSpec::new(VALIDATOR).voter("voter", Stake::percent(90)).pair(Stake::percent(10));
    let mut cluster = spec.pair_flags("--failover auto --failback sticky --on-identity-loss standby").prepare()?;
    let (socket, absent) = (cluster.keys.join("socket"), cluster.key_path("absent"));
    fs::write(absent.with_extension("json.signer"), format!("{} {}", cluster.pair_identity, socket.display())).unwrap();
    cluster.node_mut("secondary").changes.insert("--authorized-voter", Some(absent.display().to_string()));
    let mut command = cluster.command("secondary");
    command.args(["signer", "run", "--allow-user", "nobody", "--socket"]).arg(&socket);
    let mut service = Process::spawn("the signer", command, &cluster.dir.join("signer.log"))?;
    cluster.until("the signer listens", |it| it.text("secondary", "signer status --socket @socket").map(Some))?;
    cluster.text("secondary", "signer add --socket @socket @validator-keypair.json")?;
    cluster.text("secondary", &format!("signer remove --socket @socket {}", cluster.pair_identity))?;
    cluster.start_all()?;

    wait_for_red_check(&mut cluster, "the signer does not hold the key")?;
    cluster.fails("secondary", "set-identity @absent.json", Status::Refused as i32, &["send-keys"])?;
    cluster.text("secondary", "signer add --socket @socket @validator-keypair.json")?;
    UnixStream::connect(&socket).unwrap().write_all(&[255; 4]).unwrap();
    wait_for_red_check(&mut cluster, "the signer has refused 1 ")?;
    assert_eq!(cluster.node("secondary").counter("tandem_signer_refusals_total")?, 1);

    let pid = cluster.node("primary").process.as_ref().unwrap().pid();
    let mut processes =
        fs::read_dir("/proc").unwrap().flatten().flat_map(|it| fs::read_to_string(it.path().join("stat")));
    let child = processes.find(|stat| stat.split(' ').nth(3) == Some(&pid.to_string())).unwrap();
    // Only the last of these signals may have an effect.
    for signal in [libc::SIGTERM, libc::SIGUSR1, libc::SIGSTOP] {
        // SAFETY: kill touches no memory.
        unsafe { libc::kill(child.split(' ').next().unwrap().parse().unwrap(), signal) };
    }
    fails_over(&mut cluster, "primary", "secondary", "the signer hangs")?;

    cluster.start("primary")?;
    cluster.wait("primary", "caught up", standing_by)?;
    cluster.take_over("primary")?;
    cluster.until("set-identity names the key", |it| it.text("secondary", "set-identity @absent.json").map(Some))?;
    cluster.wait_for_counted_vote("secondary", Slots(200))?;
    let store = cluster.node("secondary").store_flags.join(" ");
    cluster.text("secondary", &format!("vote-history export --identity @absent.json {store} @exported"))?;
    assert!(
        tandem_bls::VoteHistory::read(&fs::read(cluster.keys.join("exported")).unwrap(), &cluster.pair_identity)
            .is_ok()
    );
    service.kill();
    fails_over(&mut cluster, "secondary", "primary", "the signer has closed its connection")?;
    cluster.finish()
}
