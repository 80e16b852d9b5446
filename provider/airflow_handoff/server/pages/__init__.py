"""The request page and the inbox: responsive, server-rendered HTML that works without JavaScript."""
