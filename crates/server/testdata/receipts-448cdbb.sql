-- The receipts that release 448cdbb stored in SQLite, with a later expiry.
create table _tidings_mutations (key TEXT PRIMARY KEY, digest TEXT, response TEXT, expires_at INTEGER);
insert into _tidings_mutations values (
  'sha256-4c41569e94a79c313563946243817d9fc8d091a7ff7e1240f0daec2b7e69ef3c null',
  'sha256-0f8c7cdee09c9168b5e1c77525187ab4d505605ac79c6dd2b8b5f03f18f9cc08',
  '{"written_at":{"secs_since_epoch":1798544626,"nanos_since_epoch":217231954},"cursor":null,"txid":null,"records":{},"result":{"call": 1}}',
  unixepoch() + 86400
);
insert into _tidings_mutations values (
  'sha256-1bf94bfa5e2ca809b97e995781612c91dcd437d2341dea700530201042fc5478 "a"',
  'sha256-51828556c990b04c22b5dd2252cbe5b1936e454c20dd4d6d2c888fbb89848712',
  '{"written_at":{"secs_since_epoch":1798544626,"nanos_since_epoch":240467490},"cursor":null,"txid":null,"records":{},"result":{"call": 2}}',
  unixepoch() + 86400
);
insert into _tidings_mutations values (
  'sha256-e848cb52bf618192437aa9e1290ce82862f53ff79e0777ec1adc6bb3e7b2e8b3 "a"',
  'sha256-771827790476a628c7eefe85c81a386d94c3fae1c560e0c5bebfc2124998218b',
  '{"written_at":{"secs_since_epoch":1798544626,"nanos_since_epoch":246168595},"cursor":null,"txid":1798544625919490,"records":{"carts":[{"key":["a","1","tea"],"version":1798544625919490,"row":{"org":"a","owner":"1","item":"tea"}}]}}',
  unixepoch() + 86400
);
