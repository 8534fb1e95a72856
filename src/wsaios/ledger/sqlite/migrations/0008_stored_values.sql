-- No table changes. The number keeps releases up to 0.5.0 from misreading vectors that are stored as float32, and the
-- records of the command, model and server that a batch or run belongs to.
SELECT 1 WHERE false;
