//! Pipes from an outbox in a real PostgreSQL, whose user has exactly the grants that the printed SQL gives.

use std::path::Path;

use anyhow::Context as _;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    ConnectionAuthorization, ConnectionTls, CreateConnectionRequest, CreatePipeRequest, DeletePipeRequest,
    NoAuthorization, PipeHealth,
};
use bascule_model::outbox::OutboxTable;
use bascule_pki::authority::{Authority, Leaf, Validity};
use bascule_tests::archives::everything;
use bascule_tests::chance::now_s;
use bascule_tests::client::{Client, secret};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::broker::login;
use bascule_tests::peers::installed;
use bascule_tests::peers::postgres::{Server, Settings};
use bascule_tests::pipes::{bus_arn, pipe};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, skip};
use serde_json::{Value, json};

use super::kit::{self, Feeder};

const NOT_INSTALLED: &str = "`./x test --long` installs PostgreSQL";
/// With one time for all, an archive returns the events of a key in the order in which they were stored.
const TIME: &str = "2020-01-01T00:00:00Z";
const INSERT: &str = "INSERT INTO bascule_outbox (ordering_key, source, detail_type, detail)";

/// A server with an outbox, and a daemon that archives the events of its default bus.
struct Shop {
    server: Server,
    daemon: Daemon,
    client: Client,
    /// A pipe from the outbox to that bus, which is not created yet. It fails for a row without a valid `time`.
    pipe: CreatePipeRequest,
}

impl Shop {
    async fn start(installed: &Path) -> Outcome<Self> {
        let (server, daemon) = (with_outbox(installed)?, Daemon::start(&Options::small())?);
        let client = Client::operator(&daemon).await?;
        client.archive("all", "default", "").await?;
        let pipe = CreatePipeRequest {
            connection_arn: connection(&client, "app", login("app", "secret"), None).await?,
            plaintext: true,
            event_time: "$.detail.time".to_owned(),
            ..pipe("p", (&server.url(), &bus_arn("default")), &client.pipe_role("r").await?)
        };
        Ok(Self { server, daemon, client, pipe })
    }

    /// Waits until the archive has `count` events, and returns them.
    async fn events(&self, count: usize) -> Outcome<Vec<Value>> {
        let found = wait::until_every(LONG_PAUSE, "the events", WAIT_TIMEOUT * 2, async || {
            Ok(Some(self.client.archived(everything("all")).await?).filter(|events| events.len() >= count))
        });
        let found = found.await.context(format!("{count}: {:?}", self.client.pipe_status("p").await))?;
        found.iter().map(|it| Ok(serde_json::from_str(&it.event)?)).collect()
    }

    /// The same, for the marks that begin with `prefix`.
    async fn marks(&self, count: usize, prefix: &str) -> Outcome<Vec<String>> {
        let events = self.events(count).await?;
        let marks = events.iter().filter_map(|event| event["detail"]["mark"].as_str());
        Ok(marks.filter(|mark| mark.starts_with(prefix)).map(str::to_owned).collect())
    }

    async fn has_rows(&self, count: usize) -> Outcome {
        wait::until_every(LONG_PAUSE, &format!("{count} rows"), WAIT_TIMEOUT, async || {
            Ok((self.server.run("SELECT count(*) FROM bascule_outbox")? == count.to_string()).then_some(()))
        })
        .await
    }

    async fn is_blocked(&self, words: &str) -> Outcome {
        let status = self.client.pipe_until("p", |it| it.health() == PipeHealth::Blocked && it.problem.contains(words));
        status.await.map(drop).context(words.to_owned())
    }

    async fn delete_pipe(&self) -> Outcome {
        self.client.session().pipes().delete_pipe(DeletePipeRequest { name: "p".into(), ..Default::default() }).await?;
        Ok(())
    }
}

fn with_outbox(installed: &Path) -> Outcome<Server> {
    let server = Server::start(installed, Settings::default())?;
    server.run(&OutboxTable::parse(OutboxTable::DEFAULT)?.definition("app")?)?;
    Ok(server)
}

async fn connection(client: &Client, name: &str, method: Method, tls: Option<ConnectionTls>) -> Outcome<String> {
    let authorization = Some(ConnectionAuthorization { method: Some(method), tls, ..Default::default() });
    let request = CreateConnectionRequest { name: name.to_owned(), authorization, ..Default::default() };
    let created = client.session().connections().create_connection(request).await?.into_inner();
    Ok(created.connection.context("an answer without the connection")?.arn)
}

/// An empty key is NULL.
fn values(key: &str, detail: &str) -> String {
    format!("(nullif($q${key}$q$, ''), 'shop', 'Order', $q${detail}$q$)")
}

fn insert(key: &str, mark: &str) -> String {
    format!("{INSERT} VALUES {};", values(key, &json!({"mark": mark, "time": TIME}).to_string()))
}

/// Inserts a row that the bus does not take, and returns its id.
fn insert_failing(server: &Server, key: &str, mark: &str) -> Outcome<String> {
    server
        .run(&format!("{INSERT} VALUES {} RETURNING id", values(key, &json!({"mark": mark, "time": "x"}).to_string())))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_commit_arrives_and_an_aborted_transaction_never_does() -> Outcome {
    let Some(installed) = installed("postgres") else {
        return Ok(skip("pipes::outbox::a_late_commit", NOT_INSTALLED)?);
    };
    let shop = Shop::start(&installed).await?;
    shop.client.create_pipe(shop.pipe.clone()).await?;
    let (mut late, mut aborted) = (shop.server.session()?, shop.server.session()?);
    late.run(&format!("BEGIN; {}", insert("a", "late")))?;
    aborted.run(&format!("BEGIN; {}", insert("b", "aborted")))?;
    shop.server.run(&insert("", "early"))?;
    let event = shop.events(1).await?.remove(0);
    let found = json!([event["source"], event["detail-type"], event["detail"]]);
    assert_eq!(found, json!(["shop", "Order", {"mark": "early", "time": TIME}]));
    shop.has_rows(0).await?;
    aborted.run("ROLLBACK")?;
    late.run("COMMIT")?;
    shop.events(2).await?;

    // Without notifications, as behind a pooler, the pipe finds a row by itself.
    shop.server.run(&format!("DROP TRIGGER bascule_outbox_notify ON bascule_outbox; {}", insert("", "polled")))?;
    shop.has_rows(0).await?;
    let mut marks = shop.marks(3, "").await?;
    marks.sort();
    assert_eq!(marks, ["early", "late", "polled"]);
    shop.daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_or_oversized_row_holds_back_only_its_key() -> Outcome {
    let Some(installed) = installed("postgres") else {
        return Ok(skip("pipes::outbox::a_failing_row", NOT_INSTALLED)?);
    };
    let shop = Shop::start(&installed).await?;
    let odd_key = r#"a",\{'NULL'}"#;
    let large = |key: &str, bytes: usize, count: usize| {
        let detail = format!("jsonb_build_object('time', '{TIME}', 'padding', repeat('x', {bytes}))");
        format!("{INSERT} SELECT '{key}', 'shop', 'Order', {detail} FROM generate_series(1, {count}) RETURNING id")
    };
    let mut ids = vec![
        insert_failing(&shop.server, odd_key, "a1")?,
        insert_failing(&shop.server, "", "unordered")?,
        shop.server.run(&large("b", 2 << 20, 1))?,
    ];
    shop.server.run(&[insert(odd_key, "a2"), insert("b", "b2"), insert("c", "c1"), insert("", "free")].concat())?;
    // These are more than one fetch takes.
    shop.server.run(&large("d", 200_000, 25))?;
    shop.client.create_pipe(shop.pipe.clone()).await?;
    let status = shop.client.pipe_until("p", |it| it.failing_count == 3 && it.delivered == 27).await?;
    let mut names: Vec<_> = status.failing_records.iter().map(|it| it.name.clone()).collect();
    names.sort();
    ids.sort();
    assert_eq!((status.health(), names), (PipeHealth::Retrying, ids));
    assert!(status.failing_records.iter().any(|it| it.error.contains("the limit is 1048576")), "{status:?}");
    shop.has_rows(5).await?;

    shop.server.run(&format!(
        r#"DELETE FROM bascule_outbox WHERE detail ? 'padding';
           UPDATE bascule_outbox SET detail = detail || '{{"time": "{TIME}"}}'"#
    ))?;
    assert_eq!(shop.marks(31, "a").await?, ["a1", "a2"]);
    shop.client.pipe_until("p", |it| it.health() == PipeHealth::Ok && it.backlog == Some(0)).await?;
    shop.daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn late_commits_keep_their_order_among_many_rows_that_are_held_back() -> Outcome {
    let Some(installed) = installed("postgres") else { return Ok(skip("pipes::outbox::late_commits", NOT_INSTALLED)?) };
    let shop = Shop::start(&installed).await?;
    insert_failing(&shop.server, "held", "")?;
    shop.server.run(&format!("{INSERT} SELECT 'held', 'shop', 'Order', '{{}}' FROM generate_series(1, 100000)"))?;
    shop.client.create_pipe(shop.pipe.clone()).await?;
    let (mut late, mut alone, mut expected) = (shop.server.session()?, shop.server.session()?, Vec::new());
    for round in 0..5 {
        let marks = [format!("k{round}-late"), format!("k{round}-next")];
        late.run(&format!("BEGIN; {}", insert("k", &marks[0])))?;
        alone.run(&format!("BEGIN; {}", insert("", "alone")))?;
        // Once this has arrived, the pipe has read past both.
        shop.server.run(&insert("", "ahead"))?;
        shop.events(4 * round + 1).await?;
        late.run(&format!("COMMIT; {}", insert("k", &marks[1])))?;
        alone.run("COMMIT")?;
        expected.extend(marks);
        assert_eq!(shop.marks(4 * round + 4, "k").await?, expected);
    }
    shop.daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_queue_takes_a_failing_row() -> Outcome {
    let Some(installed) = installed("postgres") else {
        return Ok(skip("pipes::outbox::a_dead_letter", NOT_INSTALLED)?);
    };
    let shop = Shop::start(&installed).await?;
    let id = insert_failing(&shop.server, "a", "a1")?;
    shop.server.run(&format!("{} UPDATE bascule_outbox SET created_at = '{TIME}'", insert("a", "a2")))?;
    let dead_letter_queue_arn = shop.client.queue("failed").await?;
    shop.client.create_pipe(CreatePipeRequest { dead_letter_queue_arn, ..shop.pipe.clone() }).await?;
    let letter: Value = serde_json::from_str(&shop.client.drain_at_least("failed", 1).await?[0].body)?;
    let record = json!({
        "eventSource": "postgres", "eventSourceARN": shop.server.url(), "id": id, "orderingKey": "a", "source": "shop",
        "detailType": "Order", "time": TIME, "detail": {"mark": "a1", "time": "x"},
    });
    assert_eq!(letter, record);
    let status = shop.client.pipe_until("p", |it| it.dead_letters == 1).await?;
    assert!(status.recent_dead_letters[0].name == id && status.last_error.contains("EventTime"), "{status:?}");
    assert_eq!(shop.marks(1, "").await?, ["a2"]);
    shop.has_rows(0).await?;
    shop.daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_with_one_id_both_arrive_and_a_lock_on_one_is_named() -> Outcome {
    let Some(installed) = installed("postgres") else { return Ok(skip("pipes::outbox::rows_with", NOT_INSTALLED)?) };
    let shop = Shop::start(&installed).await?;
    let same_id = "UPDATE bascule_outbox SET id = '11111111-1111-4111-8111-111111111111'";
    shop.server.run(&format!("{} {} {same_id}", insert("a", "a1"), insert("a", "a2")))?;
    let mut locker = shop.server.session()?;
    locker.run("BEGIN; SELECT FROM bascule_outbox FOR UPDATE")?;
    shop.client.create_pipe(shop.pipe.clone()).await?;
    assert_eq!(shop.marks(2, "").await?, ["a1", "a2"]);
    shop.client.pipe_until("p", |it| it.health() == PipeHealth::Retrying && it.problem.contains("a lock")).await?;
    locker.run("COMMIT")?;
    shop.has_rows(0).await?;
    shop.client.pipe_until("p", |it| it.health() == PipeHealth::Ok).await?;
    shop.daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_cannot_be_read_or_emptied_is_named() -> Outcome {
    let Some(installed) = installed("postgres") else { return Ok(skip("pipes::outbox::a_table", NOT_INSTALLED)?) };
    let mut shop = Shop::start(&installed).await?;
    let table = OutboxTable::parse("Sales.Out-box")?;
    shop.pipe.table = "Sales.Out-box".to_owned();
    let row = insert("a", "a1").replace("bascule_outbox", "T");
    let setup = format!("CREATE SCHEMA \"Sales\"; {} {row}", table.definition("app")?);
    for (sql, expected) in [
        ("SELECT", "does not exist (SQLSTATE 3F000). Check the pipe's table, or create it: `bascule pipe outbox-sql`"),
        (&format!("{setup} REVOKE DELETE ON T FROM app"), "SELECT and DELETE"),
        ("GRANT DELETE ON T TO app; ALTER TABLE T RENAME source TO origin", "needs the columns"),
        ("ALTER TABLE T RENAME origin TO source; ALTER TABLE T ENABLE ROW LEVEL SECURITY", "row-level security keeps"),
        (
            "CREATE POLICY reads ON T FOR SELECT USING (true); CREATE POLICY deletes ON T FOR DELETE USING (false)",
            "still in the outbox after DELETE",
        ),
    ] {
        shop.server.run(&sql.replace(" T ", &format!(" {table} ")))?;
        shop.client.create_pipe(shop.pipe.clone()).await?;
        let status = shop.client.pipe_until("p", |it| it.last_error.contains(expected)).await.context(expected)?;
        assert_eq!(status.delivered > 0, expected.contains("after DELETE"), "{status:?}");
        shop.delete_pipe().await?;
    }
    shop.server.run(&format!("ALTER POLICY deletes ON {table} USING (true)"))?;
    shop.client.create_pipe(shop.pipe.clone()).await?;
    shop.client.pipe_until("p", |it| it.health() == PipeHealth::Ok && it.backlog == Some(0)).await?;

    shop.server.configure(Settings { files: &[("standby.signal", "")], ..Settings::default() })?;
    shop.server.restart()?;
    shop.is_blocked("standby").await?;
    shop.daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_login_works_or_is_named_and_tls_is_never_given_up() -> Outcome {
    let Some(installed) = installed("postgres") else { return Ok(skip("pipes::outbox::each_login", NOT_INSTALLED)?) };
    let mut shop = Shop::start(&installed).await?;
    let validity = Validity { not_before_unix_s: now_s() - 3_600, not_after_unix_s: now_s() + 3_600 };
    let authority = Authority::create("database", validity, [1; 16])?;
    let server = authority.issue(&Leaf::Server(vec!["127.0.0.1".to_owned()]), validity, [2; 16])?;
    let client = authority.issue(&Leaf::Named("app.example".to_owned()), validity, [3; 16])?;
    let trusted = ConnectionTls { ca_certificates: authority.certificate_pem().to_owned(), ..Default::default() };
    let (client_certificate, client_key) = (client.certificate_pem.clone(), secret(client.key.expose_pem()));
    let presented = ConnectionTls { client_certificate, client_key, ..trusted.clone() };

    let connection_arn = connection(&shop.client, "early", login("app", "secret"), Some(trusted.clone())).await?;
    shop.client.create_pipe(CreatePipeRequest { connection_arn, plaintext: false, ..shop.pipe.clone() }).await?;
    shop.is_blocked("offers no TLS").await?;
    shop.delete_pipe().await?;

    shop.server.run(
        "CREATE ROLE bascule LOGIN IN ROLE app; CREATE ROLE clear LOGIN PASSWORD 'secret' IN ROLE app;
         SET password_encryption = 'md5'; CREATE ROLE old LOGIN PASSWORD 'secret' IN ROLE app",
    )?;
    shop.server.configure(Settings {
        logins: "hostssl all app all scram-sha-256\nhostssl all clear all password\nhostssl all old all md5\n\
                 hostssl all bascule all cert map=pipes",
        config: "ssl = on\nssl_ca_file = 'ca.pem'",
        files: &[
            ("ca.pem", authority.certificate_pem()),
            ("server.crt", &server.certificate_pem),
            ("server.key", server.key.expose_pem()),
            ("pg_ident.conf", "pipes app.example bascule\n"),
        ],
    })?;
    shop.server.restart()?;
    let (no_login, system_roots) = (Method::None(NoAuthorization {}), ConnectionTls::default());
    let rows = [
        (login("app", "secret"), Some(&trusted), None),
        (login("clear", "secret"), Some(&trusted), None),
        (no_login.clone(), Some(&presented), None),
        (login("app", "hunter2"), Some(&trusted), Some("password authentication failed for user \"app\"")),
        (login("old", "secret"), Some(&trusted), Some("MD5")),
        (no_login, Some(&trusted), Some("requires a valid client certificate")),
        (login("app", "secret"), Some(&system_roots), Some("certificate")),
        (login("app", "secret"), None, Some("no encryption")),
    ];
    for (at, (method, tls, problem)) in rows.into_iter().enumerate() {
        let own_tls = tls.filter(|tls| **tls != system_roots).cloned();
        let connection_arn = connection(&shop.client, &format!("c{at}"), method, own_tls).await?;
        shop.server.run(&insert("", ""))?;
        let request = CreatePipeRequest { connection_arn, plaintext: tls.is_none(), ..shop.pipe.clone() };
        shop.client.create_pipe(request).await?;
        match problem {
            Some(words) => shop.is_blocked(words).await?,
            None => shop.has_rows(0).await.context(format!("{at}: {:?}", shop.client.pipe_status("p").await))?,
        }
        assert!(!format!("{:?}", shop.client.pipe_status("p").await?).contains("hunter2"));
        shop.delete_pipe().await?;
    }
    assert_eq!(shop.events(3).await?.len(), 3);
    shop.daemon.end()
}

impl Feeder for Server {
    const PAYLOAD: &'static str = "detail";
    const IS_EXACT: bool = true;

    async fn feed(&mut self, _: &Client, records: &[(String, String)]) -> Outcome {
        let transactions = records.chunks(100).map(|some| {
            let rows: Vec<_> = some.iter().map(|(key, detail)| values(key, detail)).collect();
            format!("{INSERT} VALUES {};", rows.join(","))
        });
        self.run(&transactions.collect::<String>()).map(drop)
    }

    async fn restart(&mut self) -> Outcome {
        Self::restart(self)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_reach_a_bus_once_and_in_order_through_kills_and_restarts() -> Outcome {
    let Some(installed) = installed("postgres") else {
        return Ok(skip("pipes::outbox::rows_reach_a_bus", NOT_INSTALLED)?);
    };
    let (mut server, mut nodes) =
        (with_outbox(&installed)?, Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?);
    let connection_arn = connection(&nodes.client(1).await?, "app", login("app", "secret"), None).await?;
    let source = CreatePipeRequest { source: server.url(), connection_arn, plaintext: true, ..Default::default() };
    kit::endure(&mut nodes, source, &mut server).await?;
    nodes.end()
}
