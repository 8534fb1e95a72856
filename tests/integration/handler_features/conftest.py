import pytest

pytest.register_assert_rewrite("tests.integration.handler_features.suite")
