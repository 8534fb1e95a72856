-- No table changes. The number keeps releases up to 0.7.0 from misreading stored work. For example, they would label a
-- batch's rows without its examples.
SELECT 1 WHERE false;
