// What is for sale: what has a price, with how many are on the shelf.
'use strict';

exports.catalog = (cents, onTheShelf) => Object.keys(cents).map((item) => ({ item, cents: cents[item], left: onTheShelf[item] ?? 0 }));
