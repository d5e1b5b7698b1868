# Converted from debian.conf by shoal config from-mosquitto.
data-dir: /var/lib/shoal
mqtt-addr: :1883
allow-anonymous: false
password-file: /etc/mosquitto/passwd
denied-will: drop
limits:
  client:
    max-packet-bytes: "2000000"

# Notes. What is different from Mosquitto:
# * debian.conf:6: pid_file: not needed: the service manager knows the process and its user
#   (deploy/shoal.service)
# * debian.conf:9: persistence_location: Shoal cannot read Mosquitto's database; docs/migration.md
#   says how to move retained messages and sessions
# * debian.conf:11: log_dest: Shoal logs to standard error, which systemd and containers keep; it
#   only has log-level and log-format
# * debian.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * debian.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * debian.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
