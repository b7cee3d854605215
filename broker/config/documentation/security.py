"""What the keys of authentication, authorization and encryption do."""

KEYS: dict[str, str] = {
    "authorizer.class.name": "Authorizer class: kafka.security.authorizer.AclAuthorizer, or a Python class as "
    "package.module:Class. If empty, all requests are allowed.",
    "principal.builder.class": "Class that builds the principal of an authenticated connection.",
    "connection.failed.authentication.delay.ms": "Delay before a connection is closed after failed authentication, in "
    "ms.",
    "connections.max.reauth.ms": "Time after which a SASL connection must re-authenticate, in ms; 0 disables "
    "re-authentication.",
    "security.inter.broker.protocol": "Security protocol used between brokers, which is also the name of their "
    "listener. Applies only if inter.broker.listener.name is not set.",
    "security.providers": "Java security providers to register.",
    "delegation.token.expiry.check.interval.ms": "How often expired delegation tokens are removed, in ms.",
    "delegation.token.expiry.time.ms": "Time after which a delegation token must be renewed, in ms.",
    "delegation.token.master.key": "Deprecated alias for delegation.token.secret.key.",
    "delegation.token.max.lifetime.ms": "Maximum lifetime of a delegation token, after which it cannot be renewed, in "
    "ms.",
    "delegation.token.secret.key": "Secret used to generate and verify delegation tokens. It must be the same on all "
    "brokers.",
    "password.encoder.secret": "Secret used to encrypt dynamically configured passwords in ZooKeeper.",
    "password.encoder.old.secret": "Previous value of password.encoder.secret. Set it when you change the secret, so "
    "that the broker re-encrypts stored passwords at startup.",
    "password.encoder.cipher.algorithm": "Cipher used to encrypt dynamically configured passwords.",
    "password.encoder.iterations": "Iteration count for deriving the key that encrypts dynamically configured "
    "passwords.",
    "password.encoder.key.length": "Length of the key that encrypts dynamically configured passwords, in bits.",
    "password.encoder.keyfactory.algorithm": "Algorithm for deriving the key that encrypts dynamically configured "
    "passwords.",
    "sasl.enabled.mechanisms": "SASL mechanisms that the broker accepts. Can be set per listener.",
    "sasl.jaas.config": "JAAS login module and options for a SASL mechanism. Requires the prefix "
    "listener.name.LISTENER.MECHANISM, in lower case.",
    "sasl.mechanism.inter.broker.protocol": "SASL mechanism used between brokers.",
    "sasl.mechanism.controller.protocol": "KRaft: SASL mechanism used for communication with controllers.",
    "sasl.server.callback.handler.class": "Class that verifies client credentials for a SASL mechanism: a Python "
    "class as package.module:Class, or Kafka's OAuthBearerValidatorCallbackHandler. Requires the listener and "
    "mechanism prefix.",
    "sasl.client.callback.handler.class": "Python class that supplies the PLAIN or SCRAM user name and password for "
    "connections to other brokers, as package.module:Class.",
    "sasl.login.callback.handler.class": "Class that supplies OAUTHBEARER tokens for connections to other brokers: a "
    "Python class as package.module:Class, or Kafka's OAuthBearerLoginCallbackHandler. Requires the listener and "
    "mechanism prefix.",
    "sasl.login.class": "Class that implements Kafka's Login interface.",
    "sasl.server.max.receive.size": "Maximum size of a request before and during SASL authentication, in bytes.",
    "sasl.kerberos.kinit.cmd": "Path of the Kerberos kinit command.",
    "sasl.kerberos.min.time.before.relogin": "Minimum time between Kerberos ticket refresh attempts, in ms.",
    "sasl.kerberos.principal.to.local.rules": "Rules that map Kerberos principals to short names, in auth_to_local "
    "syntax.",
    "sasl.kerberos.service.name": "Kerberos service name that the brokers run as, such as kafka.",
    "sasl.kerberos.ticket.renew.jitter": "Random jitter added to the Kerberos ticket renewal time, as a fraction.",
    "sasl.kerberos.ticket.renew.window.factor": "Fraction of a Kerberos ticket's lifetime after which it is renewed.",
    "sasl.login.connect.timeout.ms": "OAUTHBEARER: timeout for connecting to the identity provider, in ms.",
    "sasl.login.read.timeout.ms": "OAUTHBEARER: timeout for reading the identity provider's response, in ms.",
    "sasl.login.refresh.buffer.seconds": "OAUTHBEARER: minimum time to leave between a token's refresh and its "
    "expiry, in seconds.",
    "sasl.login.refresh.min.period.seconds": "OAUTHBEARER: minimum time to wait before refreshing a token, in seconds.",
    "sasl.login.refresh.window.factor": "OAUTHBEARER: fraction of a token's lifetime after which it is refreshed.",
    "sasl.login.refresh.window.jitter": "OAUTHBEARER: maximum random jitter added to the refresh time, as a fraction "
    "of the token's lifetime.",
    "sasl.login.retry.backoff.ms": "OAUTHBEARER: initial delay before a failed token request is retried, in ms.",
    "sasl.login.retry.backoff.max.ms": "OAUTHBEARER: maximum time spent retrying a failed token request, in ms.",
    "sasl.oauthbearer.clock.skew.seconds": "OAUTHBEARER: allowed clock difference between the broker and the identity "
    "provider, in seconds.",
    "sasl.oauthbearer.expected.audience": "OAUTHBEARER: accepted audiences. A token's aud claim must contain one of "
    "them.",
    "sasl.oauthbearer.expected.issuer": "OAUTHBEARER: required value of a token's iss claim.",
    "sasl.oauthbearer.jwks.endpoint.url": "OAUTHBEARER: URL of the identity provider's JSON Web Key Set (JWKS), which "
    "is used to verify token signatures.",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms": "OAUTHBEARER: how often the JWKS is refreshed, in ms.",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms": "OAUTHBEARER: delay before a failed JWKS request is retried, "
    "in ms.",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": "OAUTHBEARER: maximum delay before a failed JWKS request "
    "is retried, in ms.",
    "sasl.oauthbearer.scope.claim.name": "OAUTHBEARER: claim that holds a token's scope.",
    "sasl.oauthbearer.sub.claim.name": "OAUTHBEARER: claim that holds a token's subject.",
    "sasl.oauthbearer.token.endpoint.url": "OAUTHBEARER: URL of the identity provider's token endpoint, or a file: "
    "URL of a file that contains the token.",
    "ssl.allow.dn.changes": "Whether a dynamically updated certificate can have a different distinguished name.",
    "ssl.allow.san.changes": "Whether a dynamically updated certificate can omit subject alternative names of the "
    "current one.",
    "ssl.cipher.suites": "Enabled TLS cipher suites, by Java or OpenSSL name. If empty, the TLS library's defaults "
    "apply.",
    "ssl.client.auth": "Whether clients must present a certificate: required, requested (optional) or none.",
    "ssl.enabled.protocols": "Enabled TLS versions.",
    "ssl.endpoint.identification.algorithm": "With https, a server's host name is verified against its certificate. "
    "An empty value disables the check.",
    "ssl.engine.factory.class": "Java class that creates TLS engines.",
    "ssl.key.password": "Password of the broker's private key for TLS.",
    "ssl.keymanager.algorithm": "Java key manager algorithm.",
    "ssl.keystore.certificate.chain": "Certificate chain in PEM format, used with ssl.keystore.key.",
    "ssl.keystore.key": "Private key in PEM format (PKCS #8), as an alternative to a key store file.",
    "ssl.keystore.location": "Path of the key store file.",
    "ssl.keystore.password": "Password of the key store.",
    "ssl.keystore.type": "Format of the key store: JKS, PKCS12 or PEM.",
    "ssl.principal.mapping.rules": "Rules that map a client certificate's distinguished name to a principal name.",
    "ssl.protocol": "TLS version used to create Java's SSLContext.",
    "ssl.provider": "Java security provider for TLS.",
    "ssl.secure.random.implementation": "Java SecureRandom implementation for TLS.",
    "ssl.trustmanager.algorithm": "Java trust manager algorithm.",
    "ssl.truststore.certificates": "Trusted certificates in PEM format, as an alternative to a trust store file.",
    "ssl.truststore.location": "Path of the trust store file.",
    "ssl.truststore.password": "Password of the trust store.",
    "ssl.truststore.type": "Format of the trust store: JKS, PKCS12 or PEM.",
    "zookeeper.clientCnxnSocket": "ZooKeeper client socket class. TLS requires "
    "org.apache.zookeeper.ClientCnxnSocketNetty.",
    "zookeeper.ssl.client.enable": "Whether the broker connects to ZooKeeper over TLS.",
    "zookeeper.ssl.cipher.suites": "Enabled cipher suites for the ZooKeeper connection.",
    "zookeeper.ssl.crl.enable": "Whether ZooKeeper's certificate is checked against certificate revocation lists.",
    "zookeeper.ssl.enabled.protocols": "Enabled TLS versions for the ZooKeeper connection. Defaults to "
    "zookeeper.ssl.protocol.",
    "zookeeper.ssl.endpoint.identification.algorithm": "With https, ZooKeeper's host name is verified against its "
    "certificate. An empty value disables the check.",
    "zookeeper.ssl.keystore.location": "Path of the key store file for the ZooKeeper connection.",
    "zookeeper.ssl.keystore.password": "Password of the key store for the connection to ZooKeeper.",
    "zookeeper.ssl.keystore.type": "Format of the key store for the connection to ZooKeeper.",
    "zookeeper.ssl.ocsp.enable": "Whether ZooKeeper's certificate is checked for revocation with OCSP.",
    "zookeeper.ssl.protocol": "TLS version for the ZooKeeper connection if zookeeper.ssl.enabled.protocols is not set.",
    "zookeeper.ssl.truststore.location": "Path of the trust store file for the ZooKeeper connection.",
    "zookeeper.ssl.truststore.password": "Password of the trust store for the connection to ZooKeeper.",
    "zookeeper.ssl.truststore.type": "Format of the trust store for the connection to ZooKeeper.",
}
