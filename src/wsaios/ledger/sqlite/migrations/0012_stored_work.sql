-- No table changes. The number keeps releases up to 0.9.0 from misreading stored work. For example, they could not load
-- a goal that takes feedback, and would undo the changes that an operator has made to a goal.
SELECT 1 WHERE false;
