package com.example.readings;

import java.time.Instant;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.dao.DataAccessException;
import org.springframework.integration.StaticMessageHeaderAccessor;
import org.springframework.integration.annotation.ServiceActivator;
import org.springframework.integration.mqtt.support.MqttHeaders;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.messaging.Message;
import org.springframework.stereotype.Component;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.json.JsonMapper;

/** Stores each reading once, and acknowledges its message after the commit. */
@Component
class ReadingStore {
    static final String CHANNEL = "readings";

    private static final Logger log = LoggerFactory.getLogger(ReadingStore.class);

    /** The payload of factory/MACHINE/readings. */
    record Reading(Instant time, Double value) {}

    private final JdbcClient database;
    private final JsonMapper json;

    ReadingStore(JdbcClient database, JsonMapper json) {
        this.database = database;
        this.json = json;
    }

    // Not @Transactional: that would commit after the acknowledgement.
    @ServiceActivator(inputChannel = CHANNEL)
    void receive(Message<byte[]> message) throws InterruptedException {
        String topic = message.getHeaders().get(MqttHeaders.RECEIVED_TOPIC, String.class);
        try {
            Reading reading = parse(message.getPayload());
            store(topic.split("/")[1], reading);
        } catch (JacksonException | IllegalArgumentException | ArithmeticException e) {
            // It is acknowledged too. Otherwise it would come again for ever.
            log.warn("Skipped a message of {} that is not a reading: {}", topic, e.getClass().getSimpleName());
        }
        StaticMessageHeaderAccessor.getAcknowledgment(message).acknowledge();
    }

    private Reading parse(byte[] payload) {
        Reading reading = json.readValue(payload, Reading.class);
        if (reading == null || reading.time() == null || reading.value() == null || !Double.isFinite(reading.value())) {
            throw new IllegalArgumentException("a reading needs a time and a value");
        }
        return reading;
    }

    /** Tries until the row is committed: a broker repeats a message only on the next connection. */
    private void store(String machine, Reading reading) throws InterruptedException {
        while (true) {
            try {
                database.sql("INSERT INTO reading (machine, measured_at, value) VALUES (?, ?, ?) ON CONFLICT DO NOTHING")
                        .params(machine, reading.time().toEpochMilli(), reading.value())
                        .update();
                log.debug("Stored {} at {}", machine, reading.time());
                return;
            } catch (DataAccessException e) {
                log.warn("Cannot store a reading, and will try again: {}", e.getMostSpecificCause().getMessage());
                Thread.sleep(1000);
            }
        }
    }
}
