"""aiomqtt leaves reconnecting to a loop around one client."""
import asyncio

import aiomqtt

from lines import BROKER, CLIENT, FILTERS, TRANSPORT, VERSION, persistent_session, read_message, say, say_message


async def publish(client, message):
    try:
        await client.publish(**message, timeout=120)
        say("acked", message["topic"], message["payload"])
    except aiomqtt.MqttError as error:
        say("failed", message["topic"], message["payload"], error)


async def receive(client):
    while True:
        try:
            async with client:
                say("connected", "")
                await client.subscribe([(f, 2) for f in FILTERS])
                await client.publish("status", "online", qos=1, retain=True)
                async for message in client.messages:
                    say_message("any", message)
        except aiomqtt.MqttError as error:
            say("disconnected", error)
            await asyncio.sleep(1)


async def main():
    client = aiomqtt.Client(BROKER.hostname, BROKER.port, identifier=CLIENT, protocol=aiomqtt.ProtocolVersion(VERSION),
                            transport=TRANSPORT, will=aiomqtt.Will("status", "offline", qos=1, retain=True),
                            **(persistent_session() if VERSION == 5 else {"clean_session": False}))
    client.pending_calls_threshold = 1000  # only a warning
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(receive(client))
        while True:
            tasks.create_task(publish(client, await asyncio.to_thread(read_message)))


asyncio.run(main())
