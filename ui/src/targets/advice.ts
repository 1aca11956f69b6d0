/** Suggests a fix for common scrape errors. */

const ADVICE: [error: RegExp, advice: string][] = [
  [/connection refused/, "Nothing is listening at this address. Check that the exporter is running and that the host and port are correct."],
  [/no such host|server misbehaving|lookup /, "The host name cannot be resolved. Check the address and this node's DNS configuration."],
  [/deadline exceeded|timeout|timed out/i, "The scrape timed out. Increase scrape_timeout, or check whether the target is slow or a firewall is dropping packets."],
  [/no route to host|network is unreachable/, "This node has no route to the target. Check the network and firewalls."],
  [/HTTP status 40[13]/, "The target requires valid credentials. Check the job's basic_auth, authorization or oauth2 settings."],
  [/HTTP status 404/, "There are no metrics at this path. Check the job's metrics_path."],
  [/HTTP status 5\d\d/, "The target returned a server error. Check the target's log."],
  [/HTTP response to HTTPS client|first record does not look like a TLS handshake/, "The target uses plain HTTP. Set scheme: http."],
  [/HTTP request (was sent )?to (an )?HTTPS server/, "The target uses HTTPS. Set scheme: https."],
  [/x509|certificate|tls:/i, "The certificate is not trusted. Check ca_file and server_name in the job's tls_config."],
  [/sample limit exceeded/, "The target exposes more series than sample_limit allows. Raise the limit, or drop series with metric_relabel_configs."],
  [/body size limit exceeded/, "The response is larger than body_size_limit."],
  [/label.*limit/, "The number or length of labels exceeds the job's limits."],
  [/Content-Type/, "The target does not send a supported Content-Type. If it does serve metrics, set fallback_scrape_protocol."],
  [/while parsing|expected|invalid|unsupported/, "The response is not in a valid exposition format. Open the URL to inspect it."],
];

export function adviceFor(error: string): string | undefined {
  return ADVICE.find(([pattern]) => pattern.test(error))?.[1];
}
