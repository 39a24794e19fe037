# Spring Cloud Consul reads config/application/ and config/NAME/, also with the name of each active profile.
key_prefix "config/" { policy = "read" }
