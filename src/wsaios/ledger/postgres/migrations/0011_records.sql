-- Values by collection and key that are read on demand. An expires_us of 0 means never.
CREATE TABLE record (
    collection bytea  NOT NULL,
    key        bytea  NOT NULL,
    expires_us bigint NOT NULL,
    value      bytea  NOT NULL,
    PRIMARY KEY (collection, key)
);
CREATE INDEX record_by_expiry ON record (expires_us) WHERE expires_us <> 0;

CREATE INDEX batch_by_tenant ON batch (tenant, id);
CREATE INDEX run_by_tenant ON run (tenant, id);
