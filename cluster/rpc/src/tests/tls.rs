//! Tests with valid, invalid and missing certificates.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use super::*;

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Self(CertifiedIssuer::self_signed(params, key).expect("an authority"))
    }

    fn certify(&self, name: &str) -> TlsOptions {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec![name.to_owned()]).expect("a name");
        let certificate = params.signed_by(&key, &self.0).expect("a certificate");
        TlsOptions {
            cert: certificate.pem().into_bytes(),
            key: key.serialize_pem().into_bytes(),
            ca: self.0.pem().into_bytes(),
        }
    }
}

async fn node(node: NodeId, book: &AddressBook, tls: TlsOptions) -> TestNode {
    TestNode::start_with(node, book, "127.0.0.1:0", |setup| setup.security = Security::Mutual(tls)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_certificates_of_one_authority_talk() {
    let book = AddressBook::default();
    let authority = Authority::new();
    let one = node(NodeId(1), &book, authority.certify("127.0.0.1")).await;
    let two = node(NodeId(2), &book, authority.certify("127.0.0.1")).await;
    assert_eq!(one.call(NodeId(2), ECHO, vec![5; 100_000]).await, Ok(vec![5; 100_000].into()));
    assert_eq!(two.call(NodeId(1), ECHO, "back").await, Ok("back".into()));
    let pieces: Vec<_> = two
        .network
        .download(NodeId(1), SOURCE, Bytes::from(40u64.to_le_bytes().to_vec()))
        .await
        .expect("a download")
        .collect()
        .await;
    assert_eq!(pieces.len(), 40);
    let me = Introduction { node: NodeId(1), address: one.address.clone(), ..one.script.introduction() };
    one.network.probe(&two.address, &me).await.expect("an answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_another_authority_is_refused_by_both_sides() {
    let book = AddressBook::default();
    let authority = Authority::new();
    let other = Authority::new();
    let one = node(NodeId(1), &book, authority.certify("127.0.0.1")).await;
    let two = node(NodeId(2), &book, other.certify("127.0.0.1")).await;
    let failed = reason(one.call(NodeId(2), ECHO, "").await.expect_err("not one authority"));
    assert!(failed.contains("TLS with"), "{failed}");
    // Trusting the peer's CA is not enough without a certificate signed by that CA.
    let half = TlsOptions { ca: other.certify("x").ca, ..authority.certify("127.0.0.1") };
    let three = node(NodeId(3), &book, half).await;
    reason(three.call(NodeId(2), ECHO, "").await.expect_err("its certificate is of another authority"));
    until("it is dropped", || two.metric("pharos_rpc_connections_dropped_total", &[("reason", "tls")]) >= 2.0).await;
    assert_eq!(two.metric("pharos_rpc_calls_total", &[("direction", "served")]), 0.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_has_to_name_the_host_of_its_node() {
    let book = AddressBook::default();
    let authority = Authority::new();
    let one = node(NodeId(1), &book, authority.certify("127.0.0.1")).await;
    let two = node(NodeId(2), &book, authority.certify("two.example")).await;
    let failed = reason(one.call(NodeId(2), ECHO, "").await.expect_err("not its host"));
    assert!(failed.contains("not valid for name"), "{failed}");
    let refused = reason(two.call(NodeId(1), ECHO, "").await.expect_err("not its host"));
    assert!(refused.contains("the certificate of node 0000000000000002 is not for `127.0.0.1`"), "{refused}");
    assert!(refused.contains("add that name to the certificate (subjectAltName)"), "{refused}");
    let me = Introduction { node: NodeId(2), address: "three.example:1".to_owned(), ..two.script.introduction() };
    let refused = two.network.probe(&one.address, &me).await.expect_err("not its host");
    assert!(refused.to_string().contains("is not for `three.example`"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_cannot_speak_as_another() {
    let book = AddressBook::default();
    let authority = Authority::new();
    let one = node(NodeId(1), &book, authority.certify("127.0.0.1")).await;
    // Node 3 has a valid certificate of its own, but claims to be node 2.
    let others = AddressBook::default();
    others.member(NodeId(1), &one.address);
    let mut setup = setup(NodeId(2), &others, &Registry::new());
    setup.security = Security::Mutual(authority.certify("three.example"));
    let liar = Network::new(setup).expect("a network");
    liar.set_cluster_id(CLUSTER_ID);
    book.member(NodeId(2), "two.example:9097");
    let refused = reason(liar.call(NodeId(1), ECHO, Bytes::new(), TIMEOUT).await.expect_err("refused"));
    assert!(refused.contains("is not for `two.example`"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_certificates_are_used_without_a_restart() {
    let book = AddressBook::default();
    let old = Authority::new();
    let new = Authority::new();
    let one = node(NodeId(1), &book, old.certify("127.0.0.1")).await;
    let two = node(NodeId(2), &book, new.certify("127.0.0.1")).await;
    reason(one.call(NodeId(2), ECHO, "").await.expect_err("not one authority"));
    assert!(one.network.replace_tls(&TlsOptions { key: b"no".to_vec(), ..new.certify("127.0.0.1") }).is_err());
    one.network.replace_tls(&new.certify("127.0.0.1")).expect("good ones");
    one.reaches(NodeId(2)).await;
    two.reaches(NodeId(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewed_files_are_used_and_bad_ones_leave_the_old_ones_in_use() {
    let book = AddressBook::default();
    let old = Authority::new();
    let new = Authority::new();
    let files = Arc::new(Mutex::new(old.certify("127.0.0.1")));
    let read = Arc::clone(&files);
    let one = TestNode::start_with(NodeId(1), &book, "127.0.0.1:0", |setup| {
        setup.security = Security::Mutual(files.lock().clone());
        setup.certificates = Some(Arc::new(move || Ok(read.lock().clone())));
    })
    .await;
    let two = node(NodeId(2), &book, old.certify("127.0.0.1")).await;
    let three = node(NodeId(3), &book, new.certify("127.0.0.1")).await;
    let successful = || one.metric("pharos_rpc_certificates_last_reload_successful", &[]);
    // A partial update: the new certificate is written, but its key is not.
    let renewed = new.certify("127.0.0.1");
    files.lock().cert.clone_from(&renewed.cert);
    one.network.reload_certificates().await;
    assert_eq!(successful(), 0.0);
    one.reaches(NodeId(2)).await;
    two.reaches(NodeId(1)).await;
    *files.lock() = renewed;
    one.network.reload_certificates().await;
    assert_eq!(successful(), 0.0, "the files would cost the peer that has the old authority");
    two.network.replace_tls(&new.certify("127.0.0.1")).expect("good ones");
    one.network.reload_certificates().await;
    assert_eq!(successful(), 1.0);
    one.reaches(NodeId(3)).await;
    three.reaches(NodeId(1)).await;
    assert!(one.metric("pharos_rpc_certificate_expiry_timestamp_seconds", &[]) > 0.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_and_tls_do_not_mix() {
    let book = AddressBook::default();
    let authority = Authority::new();
    let one = TestNode::start(NodeId(1), &book).await;
    let two = node(NodeId(2), &book, authority.certify("127.0.0.1")).await;
    reason(one.call(NodeId(2), ECHO, "").await.expect_err("plain to TLS"));
    reason(two.call(NodeId(1), ECHO, "").await.expect_err("TLS to plain"));
    let error = one.network.replace_tls(&authority.certify("127.0.0.1")).expect_err("started plain");
    assert!(error.to_string().contains("restart it"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_tls_nothing_leaves_the_machine_unless_it_is_allowed() {
    let book = AddressBook::default();
    let script = Arc::new(Script::default());
    let network = Network::new(setup(NodeId(1), &book, &Registry::new())).expect("a network");
    network.set_cluster_id(CLUSTER_ID);
    let error = network.serve("0.0.0.0:0", script.clone(), script.clone()).await.expect_err("not loopback");
    assert!(error.to_string().contains("allow plain connections explicitly"), "{error}");
    book.member(NodeId(2), "192.0.2.1:9097");
    let failed = reason(network.call(NodeId(2), ECHO, Bytes::new(), TIMEOUT).await.expect_err("not loopback"));
    assert!(failed.contains("nodes talk over a network with TLS only"), "{failed}");
    let mut setup = setup(NodeId(3), &book, &Registry::new());
    setup.security = Security::Plain;
    let network = Network::new(setup).expect("a network");
    network.serve("0.0.0.0:0", script.clone(), script).await.expect("it was allowed");
}

#[test]
fn unusable_certificates_are_named() {
    let good = Authority::new().certify("a");
    let other = Authority::new().certify("a");
    let check = |tls: TlsOptions, words: &str| {
        let mut setup = setup(NodeId(1), &AddressBook::default(), &Registry::new());
        setup.security = Security::Mutual(tls);
        let error = Network::new(setup).expect_err(words).to_string();
        assert!(error.contains(words), "{error}");
        assert!(!error.contains("PRIVATE"), "{error}");
    };
    check(TlsOptions { cert: b"".to_vec(), ..good.clone() }, "cannot read the certificate");
    check(TlsOptions { key: b"x".to_vec(), ..good.clone() }, "cannot read the key");
    check(TlsOptions { ca: b"-".to_vec(), ..good.clone() }, "cannot read the authority");
    check(TlsOptions { key: other.key, ..good.clone() }, "CA certificates do not match");
    assert_eq!(format!("{good:?}"), "TlsOptions { .. }");
}
