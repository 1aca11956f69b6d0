//! Tests that every connection of a client passes its firewall.

use super::*;

fn client(blocked: &str, yaml: &str) -> Result<HttpClient, ClientError> {
    let firewall =
        Firewall { blocks_private_addresses: false, blocked_networks: blocked.to_owned().try_into().unwrap() };
    HttpClient::with_firewall(parse(yaml).unwrap().unwrap_or_default(), world().context, Some(&firewall))
}

#[tokio::test]
async fn the_firewall_checks_addresses_and_names() {
    let server = ok_server().await;
    for host in ["127.0.0.1", "localhost"] {
        let url = Url::parse(&format!("http://{host}:{}/", server.address.port())).unwrap();
        assert!(get(&client("127.0.0.0/8,::1/128", "{}").unwrap(), &url).await.unwrap_err().contains("firewall"));
        assert_eq!(get(&client("::1/128", "{}").unwrap(), &url).await, Ok(200));
    }
    assert_eq!(server.requests().len(), 2);
}

#[tokio::test]
async fn the_firewall_checks_redirects_and_token_requests() {
    let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let blocked = format!("http://{}/", listener.local_addr().unwrap());
    let oauth2 = format!("oauth2: {{client_id: i, client_secret: s, token_url: '{blocked}'}}");
    let server = TestServer::start(move |_| redirect(&blocked)).await;
    for yaml in ["{}", &oauth2] {
        let client = client("127.0.0.2/32", yaml).unwrap();
        let url = server.url("/");
        tokio::select! {
            result = get(&client, &url) => assert!(result.unwrap_err().contains("firewall"), "{yaml}"),
            _ = listener.accept() => panic!("{yaml} connected to the blocked address"),
        }
    }
}

#[test]
fn settings_that_bypass_the_firewall_are_rejected() {
    for yaml in ["proxy_url: 'http://proxy.invalid'", "tls_config: {server_name: other.invalid}"] {
        assert!(matches!(client("", yaml), Err(ClientError::BypassesFirewall)), "{yaml}");
    }
}
