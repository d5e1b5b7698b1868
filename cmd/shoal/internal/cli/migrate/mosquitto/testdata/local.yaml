# Converted from local.conf by shoal config from-mosquitto.
mqtt-addr: 127.0.0.1:1883
allow-anonymous: true
password-file: /etc/mosquitto/passwd
denied-will: drop
limits:
  client:
    max-packet-bytes: "2000000"

# Notes. What is different from Mosquitto:
# * local.conf:3: max_connections: left out, because Mosquitto ignores it without a listener line
# * local.conf: without a listener line Mosquitto 2 accepts clients of this host only, and so does
#   Shoal. For other hosts set mqtt-addr
# * local.conf: without a listener line Mosquitto lets anonymous clients in. Remove allow-anonymous
#   before other hosts can connect
# * local.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets of
#   any size: raise it if clients send larger ones
# * local.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * local.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
