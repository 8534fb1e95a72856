"""``wsaios chat``: stored chats."""
