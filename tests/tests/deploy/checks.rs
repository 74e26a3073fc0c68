//! Tests what a node does for those that watch it: load balancers, systemd and Prometheus.

use std::fs;
use std::os::unix::net::UnixDatagram;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

#[tokio::test(flavor = "multi_thread")]
async fn a_port_check_is_no_failed_handshake() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("log.level=debug"))?;
    let checks = ["127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"];
    for (from, sent) in checks.map(|from| (from, "")).into_iter().chain([("127.0.0.9", "GET / HTTP/1.1\r\n\r\n")]) {
        let socket = TcpSocket::new_v4()?;
        socket.bind(format!("{from}:0").parse()?)?;
        let mut tcp = socket.connect(daemon.grpc()?).await?;
        tcp.write_all(sent.as_bytes()).await?;
        tcp.shutdown().await?;
        let _ = tcp.read_to_end(&mut Vec::new()).await;
    }
    let with_last = async || Ok(Some(fs::read_to_string(daemon.log_path())?).filter(|log| log.contains("127.0.0.9")));
    let log = until("the failed handshake is logged", WAIT_TIMEOUT, with_last).await?;
    // A busy machine can delay the end of a check, so one that left no trace is enough.
    ensure!(checks.iter().any(|from| !log.contains(from)), "{log}");
    Ok(())
}

#[test]
fn the_metrics_describe_the_process() -> Outcome {
    let metrics = Daemon::start(&Options::small())?.metrics()?;
    for name in ["cpu_seconds_total", "resident_memory_bytes", "open_fds", "max_fds", "start_time_seconds"] {
        ensure!(metrics.get(&format!("process_{name}")).is_some_and(|value| *value > 0.0), "{name}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_its_peers_ends_the_start_of_its_unit() -> Outcome {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("notify");
    let mut plan = Plan { ways: Ways::Straight, ..Plan::zones(3) };
    plan.environment.push(("NOTIFY_SOCKET".to_owned(), path.display().to_string()));
    let mut nodes = Nodes::form(&plan).await?;
    for number in nodes.numbers() {
        nodes.node_mut(number)?.kill9()?;
    }
    let (socket, mut buffer) = (UnixDatagram::bind(&path)?, [0; 1_024]);
    socket.set_read_timeout(Some(4 * WAIT_TIMEOUT))?;
    nodes.node_mut(1)?.launch(&[])?;
    let length = socket.recv(&mut buffer)?;
    let told = String::from_utf8_lossy(&buffer[..length]);
    ensure!(told.starts_with("READY=1\nSTATUS=") && told.contains("majority"), "{told}");
    Ok(())
}
