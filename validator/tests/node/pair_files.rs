//! A machine of a pair that has nothing gets it from the other one, which serves nobody else.

use {
    std::{
        fs, io,
        net::{Ipv4Addr, SocketAddr},
        time::Duration,
    },
    tandem_etcd::{EtcdOptions, PairTls},
    tandem_lab::harness::{
        Bench,
        etcd::Etcd,
        pki::{Pair, Pki},
        status,
    },
    tandem_types::Keypair,
    tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
        time::timeout,
    },
    tokio_rustls::{TlsConnector, rustls::pki_types::ServerName},
};

#[test]
fn an_empty_secondary_joins_through_the_primary_alone() {
    let etcd = Etcd::alone(1).unwrap();
    let mut bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    bench.store = etcd.flags();
    bench.make_genesis("ledger", "");
    fs::remove_file(bench.path("ledger/genesis.tar.bz2")).unwrap();
    let files = SocketAddr::from((Ipv4Addr::LOCALHOST, bench.port(40)));
    // Its JSON-RPC port is closed, and gossip says nothing of it.
    let mut primary = bench.start(&format!(
        "+ --gossip-port {} --pair-address {files} --private-rpc --full-snapshot-interval-slots 60 --snapshot-interval-slots 10",
        bench.port(41)
    ));
    let archive = |folder: &str, kind: &str| {
        let names = fs::read_dir(bench.path(folder)).into_iter().flatten().map(|entry| entry.unwrap().file_name());
        let is_whole = |name: &String| name.starts_with(kind) && name.ends_with(".tar.zst");
        names.map(|name| name.to_string_lossy().into_owned()).find(is_whole)
    };
    primary.wait_until("it has written a snapshot and an increment", || {
        archive("ledger", "snapshot-").is_some() && archive("ledger", "incremental-snapshot-").is_some()
    });
    let open = fs::read_dir(format!("/proc/{}/fd", primary.pid())).unwrap().count();
    println!("the primary has {open} files open");

    // An earlier start was cut off, and what it left does not fit: the archive has this length, and another beginning.
    let full = archive("ledger", "snapshot-").unwrap();
    let length = fs::metadata(bench.path("ledger").join(&full)).unwrap().len();
    fs::create_dir_all(bench.path("second")).unwrap();
    fs::write(bench.path("second").join(format!("{full}.{length}.part")), vec![7; length as usize / 2]).unwrap();

    tandem_identity::write_keypair_file(&Keypair::new(), &bench.path("second.json")).unwrap();
    let second = format!(
        "-l @second -i @second.json --no-check-vote-account --authorized-voter @i.json --vote-account @v.json + --entrypoint 127.0.0.1:{} \
         --bind-address 127.0.0.1 --dynamic-port-range {}-{}",
        bench.port(41),
        bench.port(50),
        bench.port(80)
    );
    let mut secondary = bench.spawn("second.log", bench.command(&second));
    secondary.wait_until("it follows the primary", || {
        let (ours, primarys) = (status(&bench.path("second")).ok(), bench.status());
        ours.zip(primarys)
            .is_some_and(|(ours, primarys)| ours.caught_up && ours.root > 60 && ours.tip + 10 > primarys.tip)
    });
    let log = secondary.log();
    assert!(archive("second", "snapshot-").is_some() && log.contains("the snapshot is loaded"), "{log}");
    assert!(log.contains(&format!("{files}, the other machine of the pair")), "{log}");
    assert_eq!(log.matches("it is fetched once more").count(), 1, "{log}");
    let slots = bench.path("second/slots/0");
    assert!(!slots.join("1.shreds").exists() && slots.exists(), "it began after the first blocks");

    // Whose certificate is of another authority gets nothing, whichever authority it takes the primary's to be of.
    let ours = etcd.options();
    let strangers = Pki::create(&bench.path("strangers")).unwrap();
    let Pair { cert, key } = strangers.client;
    let stranger = EtcdOptions { cert_file: Some(cert), key_file: Some(key), ..ours.clone() };
    let careful = EtcdOptions { cacert_file: Some(strangers.ca), ..ours.clone() };
    assert!(ask(files, Some(&ours)).unwrap().starts_with("HTTP/1.1 303"));
    for options in [Some(&stranger), Some(&careful), None] {
        let answer = ask(files, options);
        assert!(answer.as_ref().is_err() || !answer.as_ref().unwrap().contains("HTTP"), "{answer:?}");
    }
}

/// What is answered to a request for the newest snapshot; without a certificate in plain text.
fn ask(address: SocketAddr, options: Option<&EtcdOptions>) -> io::Result<String> {
    const REQUEST: &[u8] = b"GET /snapshot.tar.bz2 HTTP/1.1\r\nhost: primary\r\n\r\n";
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = async {
        let mut stream = TcpStream::connect(address).await?;
        let mut answer = Vec::new();
        match options {
            Some(options) => {
                let tls = PairTls::of(options).unwrap().client().unwrap();
                let name = ServerName::IpAddress(address.ip().into());
                let mut stream = TlsConnector::from(tls).connect(name, stream).await?;
                stream.write_all(REQUEST).await?;
                stream.read_to_end(&mut answer).await?;
            }
            None => {
                stream.write_all(REQUEST).await?;
                stream.read_to_end(&mut answer).await?;
            }
        }
        Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    runtime.block_on(async { timeout(Duration::from_secs(20), answer).await.map_err(io::Error::other)? })
}
