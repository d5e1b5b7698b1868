# Converted from devices.conf by shoal config from-mosquitto.

# BLOCKERS. Resolve these before clients move:
# * devices.conf:11: max_qos: the listener is closed, because Shoal grants every QoS. Rules with qos
#   in acl-rules can refuse messages (docs/reference/acl.md)

data-dir: /srv/mqtt/shoal
mqtt-addr: "off"
allow-anonymous: false
acl-file: /etc/mosquitto/acl
denied-will: drop
memory-limit: 1GiB
log-level: warn
limits:
  client:
    max-packet-bytes: 256KiB
    max-in-flight: 40
    max-keep-alive: 10m0s
    max-session-expiry: 336h0m0s
    max-queued-messages: 5000
    max-queued-bytes: 100MiB
listeners:
  - name: mqtt-1883
    addr: 10.1.0.5:1883
    password-file: /etc/mosquitto/passwd

# CLOSED. Resolve the blockers above, and only then remove "# " from the lines of a listener:
#   - name: mqtts-8883
#     addr: 0.0.0.0:8883
#     ip-version: 4
#     tls:
#       cert: /etc/mosquitto/certs/server.crt
#       key: /etc/mosquitto/certs/server.key
#       client-ca: /etc/mosquitto/ca/devices.crt
#       client-cert: require
#       crl: /etc/mosquitto/ca/devices.crl
#       min-version: "1.3"
#     authentication:
#       - certificate:
#           username: cn
#     limits:
#       max-connections: 5000

# Notes. What is different from Mosquitto:
# * devices.conf:20: persistence_location: Shoal cannot read Mosquitto's database; docs/migration.md
#   says how to move retained messages and sessions
# * devices.conf:22: autosave_interval: not needed: what Shoal has acknowledged is on disk
# * devices.conf:25: max_queued_bytes: Shoal also counts topics and properties, and never queues a
#   message that is larger than this
# * devices.conf:27: max_keepalive: MQTT 3 clients keep a longer Keep Alive, or none, as with
#   Mosquitto up to 2.0.11. Later versions refuse them
# * devices.conf:31,32: log_dest, log_timestamp_format: Shoal logs to standard error, which systemd
#   and containers keep; it only has log-level and log-format
# * devices.conf: a persistent session that subscribes to more than it may read costs CPU time for
#   each denied message. If there are thousands, narrow their filters (docs/acl.md)
# * devices.conf: at its limit a queue drops the oldest message, where Mosquitto drops the new one.
#   Remove max-queued-messages and max-queued-bytes to lose none. queue-overflow: drop-new acts as
#   Mosquitto does, but also drops messages when the disks are full
