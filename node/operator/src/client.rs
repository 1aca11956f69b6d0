//! The fields of HTTP clients, which jobs, discovery mechanisms and receivers share.

use crate::fields::Fields;
use crate::fields::Rule::*;

pub(crate) const CLIENT: &Fields = &[
    ("followRedirects enableHttp2 enableHTTP2", Plain),
    ("", Include(PROXY)),
    ("tlsConfig", Nested(TLS)),
    ("bearerTokenFile", Privileged(&Plain)),
    ("bearerTokenSecret=bearer_token", Secret),
    ("basicAuth", Nested(&[("username password", Secret)])),
    ("authorization", Nested(AUTHORIZATION)),
    ("oauth2", Nested(OAUTH2)),
];

pub(crate) const PROXY: &Fields = &[
    ("proxyUrl proxyURL noProxy", Plain),
    ("proxyFromEnvironment", Privileged(&Plain)),
    ("proxyConnectHeader", SecretLists),
];

pub(crate) const TLS: &Fields = &[
    ("insecureSkipVerify serverName minVersion maxVersion", Plain),
    ("ca cert", SecretOrConfigMap),
    ("keySecret=key", Secret),
    ("caFile certFile keyFile", Privileged(&Plain)),
];

pub(crate) const AUTHORIZATION: &Fields =
    &[("type", Or(|| "Bearer".into())), ("credentials", Secret), ("credentialsFile", Privileged(&Plain))];

const OAUTH2: &Fields = &[
    ("clientId", SecretOrConfigMap),
    ("clientSecret", Secret),
    ("tokenUrl scopes endpointParams", Plain),
    ("", Include(PROXY)),
    ("tlsConfig", Nested(TLS)),
];
