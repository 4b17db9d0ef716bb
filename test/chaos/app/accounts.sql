CREATE TABLE accounts (
  name    text PRIMARY KEY,
  balance bigint NOT NULL DEFAULT 0,
  token   bigint NOT NULL,
  version bigint NOT NULL DEFAULT 0
);
