x-app: &app
  build: ./app
  image: blog-app
  restart: unless-stopped
  env_file: blog.env
  depends_on:
    db:
      condition: service_healthy
    redis:
      condition: service_started

services:
  db:
    image: postgres:15
    restart: unless-stopped
    env_file: blog.env
    environment:
      TZ: ${TZ:-UTC}
    volumes:
      - postgres_data:/var/lib/postgresql/data/
      - ./initdb:/docker-entrypoint-initdb.d:ro
    healthcheck:
      test: ["CMD-SHELL", "pg_isready -U $$POSTGRES_USER -d $$POSTGRES_DB"]
      interval: 10s
      timeout: 5s
      retries: 5

  redis:
    image: redis:7
    restart: unless-stopped
    command: redis-server --appendonly yes
    environment:
      TZ: ${TZ:-UTC}

  web:
    <<: *app
    command: >
      sh -c "python manage.py migrate --run-syncdb &&
             python manage.py collectstatic --noinput &&
             gunicorn blog.wsgi:application --bind 0.0.0.0:8000 --threads 8"
    volumes:
      - static_volume:/app/staticfiles
      - media_volume:/app/media

  worker:
    <<: *app
    command: celery -A blog worker -l info --concurrency 1
    volumes:
      - media_volume:/app/media

  beat:
    <<: *app
    command: celery -A blog beat -l info

  nginx:
    image: nginx:1.22
    restart: unless-stopped
    ports:
      - "80:80"
    volumes:
      - ./nginx/default.conf:/etc/nginx/conf.d/default.conf:ro
      - static_volume:/var/www/static:ro
      - media_volume:/var/www/media:ro
    depends_on:
      - web

volumes:
  postgres_data:
  static_volume:
  media_volume:
