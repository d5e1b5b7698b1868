# Converted from tenants.conf by shoal config from-mosquitto.

# BLOCKERS. Resolve these before clients move:
# * tenants.conf:8: psk_hint: the listener is closed, because Shoal has no pre-shared keys. Give the
#   clients certificates or passwords (docs/security.md)
# * tenants.conf:4: mount_point: its clients are refused until you run: shoal tenant add tenant-a
#   --mountpoint tenant-a/

mqtt-addr: "off"
allow-anonymous: false
denied-will: drop
limits:
  client:
    max-packet-bytes: "2000000"
listeners:
  - name: mqtt-1883
    addr: :1883
    password-file: /etc/mosquitto/a
    tenant: tenant-a
  - name: mqtt-1885
    addr: :1885
    password-file: /etc/mosquitto/a
    acl-file: /etc/mosquitto/acl-a
  - name: mqtt-1886
    addr: :1886
    password-file: /etc/mosquitto/b
    acl-file: /etc/mosquitto/acl-b

# CLOSED. Resolve the blockers above, and only then remove "# " from the lines of a listener:
#   - name: mqtt-8884
#     addr: :8884
#     authentication:
#       - certificate:
#           username: cn

# Notes. What is different from Mosquitto:
# * tenants.conf:4: mount_point: a tenant also has Client Identifiers, Share Names and topics with $
#   of its own (docs/tenants.md)
# * tenants.conf:9: psk_file: left out: it counts only at listeners with psk_hint
# * tenants.conf: a persistent session that subscribes to more than it may read costs CPU time for
#   each denied message. If there are thousands, narrow their filters (docs/acl.md)
# * tenants.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * tenants.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * tenants.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
