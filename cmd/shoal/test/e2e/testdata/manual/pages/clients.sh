# shellcheck shell=bash

#: interrupt devices/#' -v
await printed 'devices/sensor-7/temp 21.5'

#: interrupt devices/+/data
keep_publishing devices/gateway-1/data '{"temp":21.5}'
await printed 'devices/gateway-1/data {"temp":21.5}'
