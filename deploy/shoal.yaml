# The configuration in the image. Flags and the environment come before it.
default-node-id: shoal  # for a new volume; one that holds a node keeps that node's name
data-dir: /data
mqtt-addr: 0.0.0.0:1883
http-addr: 0.0.0.0:18083
