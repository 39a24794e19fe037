# The image of a PHP application that has no Dockerfile: Apache, the usual extensions, and the packages of Composer.
ARG PHP_VERSION=8.3
FROM composer:2 AS composer
FROM php:${PHP_VERSION}-apache
RUN apt-get update && apt-get install -y --no-install-recommends unzip libfreetype-dev libicu-dev libjpeg-dev libpng-dev libpq-dev libzip-dev \
    && docker-php-ext-configure gd --with-freetype --with-jpeg \
    && docker-php-ext-install -j"$(nproc)" bcmath calendar exif gd gettext intl mysqli pdo_mysql pdo_pgsql pgsql zip \
    && cp "$PHP_INI_DIR/php.ini-production" "$PHP_INI_DIR/php.ini" \
    && printf '%s\n' upload_max_filesize=64M post_max_size=64M variables_order=EGPCS >"$PHP_INI_DIR/conf.d/flotilla.ini"

# The repository is in the document root, so hidden files, databases and settings must not be served.
ARG DOCUMENT_ROOT=.
RUN a2enmod expires headers remoteip rewrite \
    && sed -i "s#DocumentRoot .*#DocumentRoot /var/www/html/$DOCUMENT_ROOT#" /etc/apache2/sites-available/000-default.conf \
    && printf '%s\n' 'RemoteIPHeader X-Real-IP' 'SetEnvIf X-Forwarded-Proto ^https$ HTTPS=on' \
        '<LocationMatch "/\.(?!well-known/)|\.(s3db|db3?|sqlite3?)(-wal|-shm|-journal)?$|\.(sql(\.gz)?|ini|inc|conf|toml|ya?ml|log|lock|env|key|pem|dist|bak)$">' \
        'Require all denied' '</LocationMatch>' >/etc/apache2/conf-enabled/flotilla.conf

COPY --from=composer /usr/bin/composer /usr/local/bin/composer
WORKDIR /var/www/html
COPY --chown=www-data:www-data . .
# A lone index.php handles all paths. Its documentation may have the rule for that only for another web server.
RUN set -- "$DOCUMENT_ROOT"/*.php && if [ $# = 1 ] && [ ! -e "$DOCUMENT_ROOT/.htaccess" ]; then \
        printf '%s\n' '<Directory /var/www/html>' 'FallbackResource /index.php' '</Directory>' >>/etc/apache2/conf-enabled/flotilla.conf; fi
ARG COMPOSER_INSTALL=false
RUN rm -rf .git .flotilla flotilla.yaml && chown www-data:www-data . && chmod 755 . \
    && { [ -e composer.json ] || cd "$DOCUMENT_ROOT"; } \
    && if [ "$COMPOSER_INSTALL" = true ]; then composer install --no-dev --no-interaction --optimize-autoloader; fi
EXPOSE 80
CMD ["apache2-foreground"]
