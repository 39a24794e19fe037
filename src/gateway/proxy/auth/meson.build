proxy_sources += files('auth.c', 'auth_cache.c', 'auth_certificate.c', 'auth_cookie.c', 'auth_forward.c',
  'auth_issuer.c', 'auth_password.c', 'auth_token.c', 'auth_wait.c')
proxy_deps += [dependency('libxcrypt')]
