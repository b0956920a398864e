-- Format version 1 of the resume file, with one open entry. Do not edit.
PRAGMA user_version = 1;
CREATE TABLE state (watermark INTEGER, bytes INTEGER);
INSERT INTO state VALUES (0, 0);
CREATE TABLE entries (id BLOB PRIMARY KEY, until INTEGER, closed INTEGER, data BLOB);
CREATE INDEX entries_closed ON entries (closed);
CREATE TRIGGER added AFTER INSERT ON entries
BEGIN UPDATE state SET bytes = bytes + length(new.data) + 64; END;
CREATE TRIGGER removed AFTER DELETE ON entries
BEGIN UPDATE state SET bytes = bytes - length(old.data) - 64; END;
INSERT INTO entries VALUES (zeroblob(16), 5, NULL, zeroblob(100));
UPDATE state SET watermark = 9;
