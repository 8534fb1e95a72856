"""The methods and properties that the API reference describes. Any other is internal, even without an underscore."""

METHODS = {
    "Operations": """
        alerts arguments attention batch_status batches cancel cancel_all chat chats delete_batch drain_worker emit
        erase flush goal_cycles history limit lock order_by overview pause published quota replay resume retry rollout
        rollout_status route run_definition run_end run_result run_status run_steps runs search_runs search_tasks
        set_quota signal signal_task state_history status stream task_logs task_steps task_transcript tasks
        update_batch update_run usage wait why workers
    """,
    "AsyncClient": """
        aclose as_completed cancel delete_batch emit enqueue limit map pages pause publish replay result resume retry
        run_workflow set_quota signal signal_task submit submit_many update_batch update_run with_options
    """,
    "Batch": "cancel id status wait",
    "BatchView": "done finished",
    "Chat": "annotate approve delete read_file send stop turns",
    "Client": """
        as_completed cancel close delete_batch emit enqueue limit lock map pause publish replay result resume retry
        run_workflow set_quota signal signal_task stream submit submit_many update_batch update_run with_options
    """,
    "Context": """
        at_most_once attempt batch_id blocking call call_many cancelled checkpoint gpus history key logger on_cancel
        progress save saved sleep state step task_id task_ids tenant tenants traceparent used wait_for write
    """,
    "GoalQueue": "add all feedback find finish get get_next load mark open pause report resume update",
    "ModelInput": "text",
    "ParamOptimizer": "estimate init load optimize retry size tell templates",
    "RelationStore": """
        add_entity add_link closure entity list_entities list_links load neighbors of_type paths query remove_entity
        remove_link update_entity
    """,
    "RuleEngine": "add advise all names remove replace run",
    "Run": "cancel id pause result resume retry signal status steps wait",
    "RunView": "ended",
    "Scheduler": """
        add_handler add_model as_completed at blocking cancel count counted cron delete_batch drain emit enqueue flush
        handler limit map on_change on_event on_standby pause publish replay result resume retry run run_workflow
        serve_metrics set_quota signal signal_task start stop submit submit_each submit_many update_batch update_run
        watch_config watch_rules watch_workflows with_options
    """,
    "SignalReceipt": "describe",
    "StateStore": "delete get list_keys load read revision set snapshot update version watch",
    "Task": "arguments cancel history id logs result signal status steps stream transcript why",
    "TaskExecutor": "register start stats stop submit",
    "Triggers": """
        add at backfill cancel_backfill cron fire get list next on_change on_event pause remove resume
    """,
    "Workflow": "check read step to_dict to_json",
}
"""By class, separated by spaces. ``Operations`` has those that the scheduler and both clients share."""
