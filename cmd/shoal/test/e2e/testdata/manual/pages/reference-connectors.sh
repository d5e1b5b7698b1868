# shellcheck shell=bash

#: before openssl rand
start_postgres
shoal connector add archive --topic 'devices/#' --postgres postgres://shoal:secret@db.example.org/plant

#: after shoal health
publish devices/sensor-1/temp 21.5
await says 21.5 sql 'SELECT payload_text FROM archive'
