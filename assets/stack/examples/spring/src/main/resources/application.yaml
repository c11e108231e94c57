spring:
  application.name: web
  # Reads the keys below config/web/ as properties, and again when one changes.
  config.import: "consul:"
  cloud:
    consul:
      host: 127.0.0.1
      config.acl-token: ${CONSUL_HTTP_TOKEN:}
      discovery:
        acl-token: ${CONSUL_HTTP_TOKEN:}
        prefer-ip-address: true
        query-passing: true
        heartbeat:
          enabled: true
          ttl: 10s
    loadbalancer.cache.ttl: 2s
---
# The profile tls: HTTPS with a client certificate.
spring:
  config.activate.on-profile: tls
  cloud.consul:
    scheme: https
    port: 8501
    tls:
      key-store-instance-type: PKCS12
      certificate-path: web.p12
      certificate-password: ${STORE_PASSWORD}
      key-store-path: ca.p12
      key-store-password: ${STORE_PASSWORD}
