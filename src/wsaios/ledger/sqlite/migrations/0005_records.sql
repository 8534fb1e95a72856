-- Values by collection and key that are read on demand. An expires_us of 0 means never.
CREATE TABLE record (
    collection TEXT    NOT NULL,
    key        TEXT    NOT NULL,
    expires_us INTEGER NOT NULL,
    value      BLOB    NOT NULL,
    PRIMARY KEY (collection, key)
) STRICT;
CREATE INDEX record_by_expiry ON record (expires_us) WHERE expires_us <> 0;

CREATE INDEX batch_by_tenant ON batch (tenant, id);
CREATE INDEX run_by_tenant ON run (tenant, id);
