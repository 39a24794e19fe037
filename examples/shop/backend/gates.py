"""What must pass before a release starts: `python3 gates.py Checkout`. Each imports its own program, and so finds a package that a node lacks."""

import unittest


class Stock(unittest.TestCase):
    def test_only_instances_that_are_up_are_called(self):
        from stock import places
        instances = [{"vipAddress": "prices", "status": status, "ipAddr": "a", "port": {"$": port}} for status, port in (("UP", 1), ("DOWN", 2))]
        self.assertEqual(places([{"instance": instances}], "prices"), ["a:1"])


class Prices(unittest.TestCase):
    def test_all_that_is_in_stock_has_a_price(self):
        from prices import CENTS
        from stock import ON_THE_SHELF
        self.assertEqual(CENTS.keys(), ON_THE_SHELF.keys())


class Checkout(unittest.TestCase):
    def test_a_discount_is_taken_off(self):
        from checkout import order_of
        self.assertEqual(order_of("a", {"item": "cup", "cents": 1200}, "10"), {"order": "a", "item": "cup", "cents": 1080, "pay": "card"})


class Billing(unittest.TestCase):
    def test_what_is_no_order_is_not_billed(self):
        from billing import read_order
        for data in (b"\xff", b"[]", b'{"order": "a euros=9", "item": "tea", "pay": "card", "cents": 1}'):
            self.assertIsNone(read_order(data))

    def test_the_till_has_euros(self):
        from billing import till_line
        self.assertTrue(till_line({"order": "a", "number": 1, "item": "tea", "cents": 405}).endswith(" euros=4.05"))


class Customers(unittest.TestCase):
    def test_they_like_what_is_on_the_shelves(self):
        from customers import choose
        from stock import ON_THE_SHELF
        self.assertGreater(ON_THE_SHELF[choose()], 0)


unittest.main()
