"""What servers share: the database backend, uploaded files, equal keys, and one migration at a time."""
