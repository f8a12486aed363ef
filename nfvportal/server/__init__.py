"""Commands on the portal's host: start, install, back up and measure."""
