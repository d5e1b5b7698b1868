# Converted from bridge.conf by shoal config from-mosquitto.

# BLOCKERS. Resolve these before clients move:
# * bridge.conf:11: remote_password: write the password into /etc/shoal/office.password
# * bridge.conf:4: queue_qos0_messages: absent clients would miss messages of QoS 0, because Shoal
#   queues only QoS 1 and 2. Publish and subscribe with QoS 1

mqtt-addr: :1883
allow-anonymous: true
denied-will: drop
limits:
  client:
    max-packet-bytes: "2000000"
connectors:
  - name: office
    mqtt:
      url: mqtts://mqtt.example.com:8883
      version: 3.1.1
      username: farm7
      password-file: /etc/shoal/office.password
      ca: /etc/ssl/certs/ca-certificates.crt
      out:
        - topic: farm/7/#
          qos: 1
          remote-prefix: farms/
      in:
        - topic: orders/7
          qos: 1
      state-topic: $SYS/broker/connection/office/state
      remote-state-topic: $SYS/broker/connection/office/state
      keep-alive-seconds: 30
      max-in-flight: 1024
  - name: neighbour
    mqtt:
      url: mqtt://192.168.1.20:1883
      version: 3.1.1
      out:
        - topic: weather/#
          qos: 0
      in:
        - topic: weather/#
          qos: 0
      state-topic: $SYS/broker/connection/neighbour/state
      remote-state-topic: $SYS/broker/connection/neighbour/state
      max-in-flight: 1024

# Notes. What is different from Mosquitto:
# * bridge.conf:6: connection: the other broker's certificate must have its name as a
#   subjectAltName; a Common Name is not enough. shoal config check tries it
# * bridge.conf:6,18: connection: without remote_clientid, Mosquitto connects as
#   HOSTNAME.CONNECTION. If the other broker's rules name that, set client-id
# * bridge.conf:16: restart_timeout: left out: a bridge of Shoal has no such setting
# * bridge.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * bridge.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * bridge.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
