# Converted from rooms.conf by shoal config from-mosquitto.
mqtt-addr: "off"
allow-anonymous: false
denied-will: drop
limits:
  client:
    max-packet-bytes: "2000000"
listeners:
  - name: mqtt-1883
    addr: 127.0.0.1:1883
    allow-anonymous: true
  - name: mqtt-1884
    addr: :1884
    password-file: /etc/mosquitto/passwd
    acl-file: /etc/mosquitto/acl
  - name: ws-8080
    addr: :8080
    protocol: ws
    origins:
      - https://panel.example.com
    password-file: /etc/mosquitto/panels
    acl-file: /etc/mosquitto/acl
  - name: unix
    addr: unix:/run/mosquitto/socket
    allow-anonymous: true

# Notes. What is different from Mosquitto:
# * rooms.conf:16: http_dir: Shoal serves no files: use a web server
# * rooms.conf: a persistent session that subscribes to more than it may read costs CPU time for
#   each denied message. If there are thousands, narrow their filters (docs/acl.md)
# * rooms.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets of
#   any size: raise it if clients send larger ones
# * rooms.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * rooms.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
