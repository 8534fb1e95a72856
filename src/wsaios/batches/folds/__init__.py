"""Run the folds that grade a model on its own examples, and sum up their grades. `plan.folds` plans them."""
