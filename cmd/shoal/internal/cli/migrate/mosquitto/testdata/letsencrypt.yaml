# Converted from letsencrypt.conf by shoal config from-mosquitto.
mqtt-addr: localhost:1883
mqtts-addr: :8883
wss-addr: :8083
tls-cert: /etc/letsencrypt/live/mqtt.example.com/cert.pem
tls-key: /etc/letsencrypt/live/mqtt.example.com/privkey.pem
allow-anonymous: false
password-file: /etc/mosquitto/passwd
acl-file: /etc/mosquitto/acl
denied-will: drop
limits:
  client:
    max-packet-bytes: "2000000"

# Notes. What is different from Mosquitto:
# * letsencrypt.conf:6,13: listener: cafile and capath are left out, because the listener asks for
#   no client certificates. If they have intermediate certificates of the server, certfile needs
#   them too (Let's Encrypt: fullchain.pem)
# * letsencrypt.conf:11: ciphers: the cipher suites cannot be chosen: Shoal offers those that Go
#   considers secure. With min-version 1.3 only those of TLS 1.3 remain
# * letsencrypt.conf: a persistent session that subscribes to more than it may read costs CPU time
#   for each denied message. If there are thousands, narrow their filters (docs/acl.md)
# * letsencrypt.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept
#   packets of any size: raise it if clients send larger ones
# * letsencrypt.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent
#   client, Shoal many more: max-queued-messages limits them
# * letsencrypt.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once,
#   Shoal more: max-in-flight limits them
