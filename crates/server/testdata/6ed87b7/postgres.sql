CREATE SCHEMA _tidings;
CREATE TABLE _tidings.receipts_v1 (
    key_sha256 bytea NOT NULL,
    digest text NOT NULL,
    response text NOT NULL,
    expires_at timestamp with time zone NOT NULL
);
CREATE TABLE public.notes (
    id integer NOT NULL,
    owner text NOT NULL,
    title text,
    score double precision,
    data bytea
);
INSERT INTO _tidings.receipts_v1 VALUES ('\x2950a0c2396a3398a5a9846e8ec1bf538b028c91a66aff94b2a381c833f9c7fd', 'sha256-ca77bf4bb68472e4f3f99db14eb765c185fda41b3d68f5b435b4854e478e0da5', '{"written_at":{"secs_since_epoch":1798317454,"nanos_since_epoch":536576539},"cursor":null,"txid":728,"records":{"note":[{"key":["7"],"version":22253473,"row":{"id":7,"owner":"Zoë \"Z\"\\\n","title":"figs","score":1.0,"data":null}}]}}', '2200-01-01 00:00:00+00');
INSERT INTO public.notes VALUES (1, 'Zoë "Z"\
', 'thé', 0.5, '\x00ff');
INSERT INTO public.notes VALUES (6, 'bo', 'jam', 1, NULL);
INSERT INTO public.notes VALUES (7, 'Zoë "Z"\
', 'figs', 1, NULL);
ALTER TABLE ONLY _tidings.receipts_v1
    ADD CONSTRAINT receipts_v1_pkey PRIMARY KEY (key_sha256);
ALTER TABLE ONLY public.notes
    ADD CONSTRAINT notes_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.notes
    ADD CONSTRAINT notes_title_key UNIQUE (title);
CREATE INDEX receipts_v1_expires_at_idx ON _tidings.receipts_v1 USING btree (expires_at);
CREATE PUBLICATION tidings WITH (publish = 'insert, update, delete, truncate');
ALTER PUBLICATION tidings ADD TABLE ONLY public.notes;
