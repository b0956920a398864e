"""`live.App` on MySQL or MariaDB."""

import pymysql
from live import App
from mysql_server import Mysql


class Connection:
    """Gives PyMySQL the `execute` of the other drivers, for any number of statements."""

    def __init__(self, connection: pymysql.Connection) -> None:
        self.connection = connection

    def execute(self, script: str) -> None:
        with self.connection.cursor() as cursor:
            cursor.execute(script)
            while cursor.nextset():
                pass

    def close(self) -> None:
        self.connection.close()


class MysqlApp(App):
    def __init__(self, folder, server: Mysql) -> None:
        self.server = server
        self.name = server.create_database()
        super().__init__(folder, None)
        self.database = server.url(self.name)

    def connect(self) -> Connection:
        return Connection(self.server.connect(self.name))

    def sql(self, script: str) -> None:
        self.db.execute(script)
