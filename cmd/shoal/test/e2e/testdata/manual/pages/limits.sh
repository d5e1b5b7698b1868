# shellcheck shell=bash

#: interrupt shoal sub
keep_publishing devices/sensor-1/temp 21.5
await printed 21.5

#: before session limit worker
await shoal session limit worker --max-queued-messages 400000 # refused until the node has closed its connection

#: after session limit worker
says 'of at most 500000 messages' shoal session show worker
