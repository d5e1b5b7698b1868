"""aiomqtt leaves reconnecting to a loop around one client."""
import asyncio
import ssl

import aiomqtt

from device import PASSWORD, PERSISTENT, TOPIC, USER, now
from lines import BROKER, persistent_session, say


async def publish(client):
    while True:
        payload = now()
        try:
            await client.publish(TOPIC, payload, qos=1)
            say("acked", payload)
        except aiomqtt.MqttError as error:
            say("failed", payload, error)
        await asyncio.sleep(0.1)


async def receive(client):
    while True:
        try:
            async with client:
                say("connected")
                await client.subscribe("commands/all", 1)
                async for message in client.messages:
                    say("message", message.payload.decode())
        except aiomqtt.MqttError as error:
            say("disconnected", error)
            await asyncio.sleep(1)


async def main():
    session = {"identifier": USER, "protocol": aiomqtt.ProtocolVersion.V5, **persistent_session()} if PERSISTENT else {}
    client = aiomqtt.Client(BROKER.hostname, BROKER.port, username=USER, password=PASSWORD, tls_context=ssl.create_default_context(), **session)
    await asyncio.gather(receive(client), publish(client))


asyncio.run(main())
