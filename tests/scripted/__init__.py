"""The scripted bed: the portal's real code and database in the test's process, with scripted agents and one clock."""
