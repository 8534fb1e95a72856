"""Work and all that it has started: its cancellation, and its upgrade. The caps are checked in `dispatch`."""
