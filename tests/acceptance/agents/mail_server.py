"""The MCP server that the guides' agents start. It appends each mail to a file."""

from pathlib import Path

from mcp.server.mcpserver import MCPServer

server = MCPServer("mail", log_level="ERROR")


@server.tool()
def send_mail(to: str, text: str) -> str:
    """Send a mail."""
    with Path("mails.txt").open("a") as file:
        print(to, file=file)
    return f"sent to {to}"


if __name__ == "__main__":
    server.run()
