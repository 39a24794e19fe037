FROM python:3.11-slim
ENV PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=blog.settings
WORKDIR /app
RUN useradd --create-home app && mkdir staticfiles media && chown -R app:app /app
COPY --chown=app:app . .
USER app
EXPOSE 8000
CMD ["gunicorn", "blog.wsgi:application", "--bind", "0.0.0.0:8000"]
