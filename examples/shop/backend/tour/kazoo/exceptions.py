"""As kazoo calls them."""


class KazooException(Exception):
    pass


class NoNodeError(KazooException):
    pass


class NodeExistsError(KazooException):
    pass
