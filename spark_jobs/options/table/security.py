"""The options of TLS, SASL and config providers, for reads and writes."""

from odradek.spark_jobs.options.table.rows import differs, needless, same

_TLS = [
    (
        "ssl.truststore.location",
        "system CAs",
        "Path of the trust store with the CA certificates that verify brokers. The file must exist on the "
        "driver and the executors.",
    ),
    ("ssl.truststore.type", "JKS", "Format of the trust store: JKS, PKCS12 or PEM."),
    ("ssl.truststore.password", "none", "Password of the trust store."),
    (
        "ssl.truststore.certificates",
        "none",
        "Trusted CA certificates as PEM text, as an alternative to a trust store file.",
    ),
    (
        "ssl.keystore.location",
        "none",
        "Path of the key store with the client's certificate and private key. The file must exist on the driver "
        "and the executors.",
    ),
    ("ssl.keystore.type", "JKS", "Format of the key store: JKS, PKCS12 or PEM."),
    ("ssl.keystore.password", "none", "Password of the key store."),
    ("ssl.keystore.key", "none", "The client's private key as PEM text, as an alternative to a key store file."),
    (
        "ssl.keystore.certificate.chain",
        "none",
        "The client's certificate chain as PEM text, used with `kafka.ssl.keystore.key`.",
    ),
    ("ssl.key.password", "none", "Password of the client's private key for TLS."),
    (
        "ssl.endpoint.identification.algorithm",
        "https",
        "With `https`, a broker's host name is verified against its certificate. An empty value disables the check.",
    ),
    ("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", "Comma-separated TLS versions that connections may use."),
    (
        "ssl.cipher.suites",
        "any",
        "Comma-separated TLS cipher suites that connections may use. TLS 1.3 suites cannot be selected individually.",
    ),
]

_TOKENS = [
    (
        "sasl.login.callback.handler.class",
        "unsecured tokens",
        "Class that supplies OAUTHBEARER tokens: Kafka's OAuthBearerLoginCallbackHandler, or a Python class. If "
        "not set, the client creates unsecured (unsigned) tokens.",
    ),
    (
        "sasl.oauthbearer.token.endpoint.url",
        "none",
        "URL of the identity provider's endpoint from which OAUTHBEARER tokens are requested.",
    ),
    (
        "sasl.oauthbearer.header.urlencode",
        "false",
        "Whether the OAuth client ID and secret are URL-encoded in the Authorization header of a token request.",
    ),
    ("sasl.oauthbearer.sub.claim.name", "sub", "Name of the claim that holds an OAUTHBEARER token's subject."),
    (
        "sasl.login.retry.backoff.ms",
        "100",
        "Initial delay before a failed OAUTHBEARER token request is retried, in ms.",
    ),
    (
        "sasl.login.retry.backoff.max.ms",
        "10000",
        "Maximum time spent retrying a failed OAUTHBEARER token request, in ms.",
    ),
    (
        "sasl.login.refresh.window.factor",
        "0.8",
        "Fraction of an OAUTHBEARER token's lifetime after which it is refreshed.",
    ),
    (
        "sasl.login.refresh.window.jitter",
        "0.05",
        "Maximum random jitter added to an OAUTHBEARER token's refresh time, as a fraction of its lifetime.",
    ),
    (
        "sasl.login.refresh.min.period.seconds",
        "60",
        "Minimum time to wait before refreshing an OAUTHBEARER token, in seconds.",
    ),
    (
        "sasl.login.refresh.buffer.seconds",
        "300",
        "Minimum time to leave between an OAUTHBEARER token's refresh and its expiry, in seconds.",
    ),
]

SECURITY = [
    same(
        "kafka.security.protocol",
        "RSW",
        "PLAINTEXT",
        "Protocol for connections to brokers: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.",
    ),
    differs(
        "kafka.sasl.mechanism",
        "RSW",
        "none",
        "SASL mechanism for authentication: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI.",
        connector="GSSAPI",
    ),
    same(
        "kafka.sasl.kerberos.service.name",
        "RSW",
        "none",
        "Kerberos service name that the brokers run as, such as `kafka`.",
    ),
    same(
        "kafka.sasl.jaas.config",
        "RSW",
        "none",
        "JAAS login module and credentials for SASL authentication. To log in with a delegation token, use the "
        "SCRAM login module with `tokenauth=true`.",
    ),
    *[same(f"kafka.{name}", "RSW", default, why) for name, default, why in _TOKENS],
    *[same(f"kafka.{name}", "RSW", default, why) for name, default, why in _TLS],
    differs(
        "kafka.sasl.login.connect.timeout.ms",
        "RSW",
        "10000",
        "Timeout for connecting to the OAUTHBEARER identity provider, in ms.",
        connector="none",
    ),
    differs(
        "kafka.sasl.login.read.timeout.ms",
        "RSW",
        "10000",
        "Timeout for reading the OAUTHBEARER identity provider's response, in ms.",
        connector="none",
    ),
    differs(
        "kafka.config.providers",
        "RSW",
        "none",
        "Names of the config providers that resolve `${...}` placeholders in the bootstrap servers and the "
        "security options. Configure each with `kafka.config.providers.NAME.class` and `.NAME.param.*`. Kafka's "
        "file, directory and environment providers are supported. An unresolved placeholder is an error.",
    ),
    needless(
        "kafka.ssl.protocol",
        "RSW",
        "unused",
        "`kafka.ssl.enabled.protocols` selects the TLS versions",
        connector="TLSv1.3",
    ),
]
