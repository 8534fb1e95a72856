-- The number keeps release 0.16.0 from misreading stored work. Each statement can run again without harm.
SELECT 1 WHERE false;
