-- No table changes. The number keeps releases up to 0.10.0 from misreading stored work. For example, they could not load
-- a goal with the sampler "thompson" or a workflow with `on_failure: fail_at_end`, and would ignore `--split-at`.
SELECT 1 WHERE false;
