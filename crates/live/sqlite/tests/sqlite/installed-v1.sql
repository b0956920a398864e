-- An application table with format version 1 of the installed objects. Do not edit.
CREATE TABLE t (k INTEGER PRIMARY KEY, u UNIQUE);
CREATE TABLE _tidings_changes (id INTEGER PRIMARY KEY, stamp INTEGER DEFAULT (random()), source TEXT, delta INTEGER, k1, k2, k3, k4, k5, k6, k7, k8);
CREATE TRIGGER _tidings_prune AFTER INSERT ON _tidings_changes WHEN new.id % 256 = 0 BEGIN DELETE FROM _tidings_changes WHERE id <= new.id - 65536; END;
CREATE TABLE _tidings_meta (version INTEGER, history TEXT);
CREATE TABLE _tidings_mutations (key TEXT PRIMARY KEY, digest TEXT, response TEXT, expires_at INTEGER);
CREATE INDEX _tidings_mutations_expiry ON _tidings_mutations (expires_at);
CREATE TRIGGER "_tidings_delete_t" AFTER DELETE ON "t" BEGIN INSERT INTO _tidings_changes (source, delta, k1) SELECT 't', -1, old."k"; END;
CREATE TRIGGER "_tidings_insert_t" AFTER INSERT ON "t" BEGIN INSERT INTO _tidings_changes (source, delta, k1) SELECT 't', 1, new."k"; END;
CREATE TRIGGER "_tidings_unique_t" AFTER UPDATE OF "u" ON "t" BEGIN INSERT INTO _tidings_changes (source, delta, k1) SELECT 't', NULL, new."k"; END;
CREATE TRIGGER "_tidings_update_t" AFTER UPDATE ON "t" BEGIN INSERT INTO _tidings_changes (source, delta, k1) SELECT 't', 0, old."k"; INSERT INTO _tidings_changes (source, delta, k1) SELECT 't', 0, new."k" WHERE old."k" IS NOT new."k" COLLATE BINARY; END;
INSERT INTO _tidings_meta VALUES (1, '0123456789abcdef');
INSERT INTO _tidings_changes (id) VALUES (257);
INSERT INTO _tidings_mutations VALUES ('key', 'digest', '{}', 99999999999);
