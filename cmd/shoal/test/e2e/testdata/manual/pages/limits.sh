# shellcheck shell=bash

#: interrupt shoal sub
keep_publishing devices/sensor-1/temp 21.5
await printed 21.5

#: before session limit app
await shoal session limit app --max-queued-messages 400000 # refused until the node has closed its connection

#: after session limit app
shoal session show app | grep -q 'of at most 500000 messages'
