/* Recognizes Django, FastAPI and other Python projects. */
#include "project_init/project_init_priv.h"

#include <stdio.h>

#define IDENTIFIER "[A-Za-z_][A-Za-z0-9_]*"

/* clang-format off */
static const struct project_kind DJANGO = {"a Django project", "django.yaml", {"prepare.py", "sitecustomize.py", "flotilla_settings.py"}, NULL};
static const struct project_kind FASTAPI = {"a FastAPI project", "python.yaml", {"prepare.py", "sitecustomize.py", "flotilla_asgi.py"}, NULL};
static const struct project_kind PYTHON = {"a Python project", "python.yaml", {"prepare.py", "sitecustomize.py"}, NULL};
static const struct project_kind PYTHON_SCRIPT = {"a Python project", "plain.yaml", {0}, NULL};

/* clang-format on */

/* A virtual environment works only on the machine that created it. */
static void ignore_virtual_environment(struct detected_project *p)
{
    char file[PROJECT_TEXT_MAX];
    const bool has_other =
        project_find_file(p, "*/pyvenv.cfg", "", file) && strcmp(file, "venv/pyvenv.cfg") != 0;
    project_set(p, "ignore", ", __pycache__, /.venv, /venv%s%.*s", has_other ? ", /" : "",
                has_other ? (int)strcspn(file, "/") : 0, has_other ? file : "");
}

static void replace_characters(char *text, char from, char to)
{
    for (char *at = strchr(text, from); at != NULL; at = strchr(at + 1, from)) {
        *at = to;
    }
}

/* Writes the settings module that `file` names. */
static bool find_settings_module(struct detected_project *p, const char *file,
                                 char dest[PROJECT_WORD_MAX])
{
    return project_capture(
        project_read_file(p, file),
        "DJANGO_SETTINGS_MODULE[\"'][],=[:space:]]*[\"'](" IDENTIFIER "[A-Za-z0-9_.]*)[\"']", dest);
}

/* Uses the wsgi.py that is nearest to `settings`, and prefers the settings that it names. Returns
 * false if there is none, or if it would override the production settings. */
static bool find_wsgi_module(struct detected_project *p, const char *root,
                             char settings[PROJECT_WORD_MAX])
{
    char package[PROJECT_WORD_MAX];
    char file[PROJECT_TEXT_MAX];
    char other[PROJECT_WORD_MAX];
    memcpy(package, settings, sizeof(package));
    for (char *dot; (dot = strrchr(package, '.')) != NULL;) {
        *dot = '\0';
        (void)snprintf(file, sizeof(file), "%s%s", root, package);
        replace_characters(file + strlen(root), '.', '/');
        (void)snprintf(file + strlen(file), sizeof(file) - strlen(file), "/wsgi.py");
        if (project_has_file(p, file)) {
            if (find_settings_module(p, file, other)) {
                memcpy(settings, other, sizeof(other));
            }
            project_set(p, "wsgi", "%s.wsgi", package);
            return !project_capture(project_read_file(p, file),
                                    "(DJANGO_SETTINGS_MODULE)[\"']] *=", other);
        }
    }
    return false;
}

/* Replaces development settings, such as Wagtail's default, by the production module beside
 * them. */
static void prefer_production_settings(struct detected_project *p, const char *root,
                                       char settings[PROJECT_WORD_MAX])
{
    char suffix[PROJECT_WORD_MAX];
    char pattern[PROJECT_TEXT_MAX];
    char file[PROJECT_TEXT_MAX];
    if (!project_capture(bytes_of_str(settings), "[._](dev|development|local)$", suffix)) {
        return;
    }
    const int stem_len = (int)(strlen(settings) - strlen(suffix));
    (void)snprintf(pattern, sizeof(pattern), "%s%.*s{production,prod}", root, stem_len, settings);
    replace_characters(pattern + strlen(root), '.', '/');
    (void)snprintf(pattern + strlen(pattern), sizeof(pattern) - strlen(pattern), ".py");
    if (project_find_file(p, pattern, "", file)) {
        const char *module = file + strlen(root);
        (void)snprintf(settings, PROJECT_WORD_MAX, "%.*s", (int)strcspn(module, "."), module);
        replace_characters(settings, '/', '.');
    }
}

/* Searches the settings module and, if it is part of a settings package, the modules beside it. */
static bool settings_have(struct detected_project *p, const char *root, const char *settings,
                          const char *text)
{
    char path[PROJECT_WORD_MAX];
    char pattern[PROJECT_TEXT_MAX];
    char file[PROJECT_TEXT_MAX];
    const char *inner = strstr(settings, "settings.");
    (void)snprintf(
        path, sizeof(path), "%.*s",
        (int)(inner != NULL ? (size_t)(inner - settings) + strlen("settings") : strlen(settings)),
        settings);
    replace_characters(path, '.', '/');
    (void)snprintf(pattern, sizeof(pattern), "%s%s{,/*}.py", root, path);
    return project_find_file(p, pattern, text, file);
}

const struct project_kind *project_detect_django(struct detected_project *p)
{
    char manage[PROJECT_TEXT_MAX];
    char root[PROJECT_WORD_MAX];
    char settings[PROJECT_WORD_MAX] = "";
    char file[PROJECT_TEXT_MAX];
    if (!project_find_file(p, "{,*/}manage.py", "", manage)) {
        return NULL;
    }
    if (!find_settings_module(p, manage, settings)) {
        project_warn_of_file(p, manage, "it does not set DJANGO_SETTINGS_MODULE");
        return NULL;
    }
    const int root_len = (int)(strlen(manage) - strlen("manage.py"));
    (void)snprintf(root, sizeof(root), "%.*s", root_len, manage);
    if (root_len == 0 && project_find_file(p, "src/*/wsgi.py", "", file)) {
        (void)snprintf(root, sizeof(root), "src/");
    }
    project_set(p, "manage", "%s", manage);
    project_set(p, "sources", "%s%.*s", root[0] != '\0' ? ":" : "", (int)strcspn(root, "/"), root);
    if (!find_wsgi_module(p, root, settings)) {
        project_set(p, "wsgi", "'django.core.wsgi:get_wsgi_application()'");
    }
    prefer_production_settings(p, root, settings);
    project_set_quoted(p, "settings", "%s", settings);
    project_set(p, "secret", "%s/secret-key", p->name);
    const bool has_uploads = settings_have(p, root, settings, "MEDIA_ROOT");
    const bool has_sqlite = settings_have(p, root, settings, "sqlite") ||
                            !settings_have(p, root, settings, "DATABASES");
    project_set(p, "if_sqlite", "%s", has_sqlite ? "# " : "");
    if (has_uploads || has_sqlite) {
        project_set(p, "volume", "%.*s-data", MANIFEST_NAME_MAX - (int)strlen("-data"), p->name);
    }
    if (has_uploads) {
        project_set(p, "uploads", "yes");
        p->next_step = "If uploaded files are private, remove SERVE_MEDIA from flotilla.yaml";
    }
    ignore_virtual_environment(p);
    return &DJANGO;
}

const struct project_kind *project_detect_fastapi(struct detected_project *p)
{
    char file[PROJECT_TEXT_MAX];
    char variable[PROJECT_WORD_MAX];
    if (!project_find_file(p, "{,app/,*/,src/*/}{main,app,api,server,*}.py", "FastAPI(", file)) {
        return NULL;
    }
    if (!project_capture(project_read_file(p, file), "^(" IDENTIFIER ")[^=]*=[ a-z.]*FastAPI\\(",
                         variable)) {
        (void)snprintf(variable, sizeof(variable), "app");
    }
    const bool is_in_src =
        strncmp(file, "src/", strlen("src/")) == 0 && !project_has_file(p, "src/__init__.py");
    file[strlen(file) - strlen(".py")] = '\0';
    replace_characters(file, '/', '.');
    project_set_quoted(p, "application", "%s:%s", file + (is_in_src ? strlen("src/") : 0),
                       variable);
    project_set(p, "with", " --with fastapi uvicorn");
    project_set(p, "run",
                "python3 -m uvicorn flotilla_asgi:app --host $HOST --port $PORT "
                "--no-proxy-headers --no-access-log --timeout-keep-alive 75%s",
                is_in_src ? " --app-dir src" : "");
    ignore_virtual_environment(p);
    return &FASTAPI;
}

const struct project_kind *project_detect_python(struct detected_project *p)
{
    static const char *const ENTRIES[] = {"main.py", "app.py", "server.py", NULL};
    static const char *const MARKERS[] = {"requirements.txt", "pyproject.toml", "Pipfile", NULL};
    const char *entry = project_first_file(p, ENTRIES);
    const bool has_packages = project_first_file(p, MARKERS) != NULL;
    char variable[PROJECT_WORD_MAX];
    if (entry == NULL && !has_packages) {
        return NULL;
    }
    if (entry == NULL) {
        entry = "main.py";
        p->next_step = "Set \"run\" to the command that starts your service";
    }
    ignore_virtual_environment(p);
    if (project_capture(project_read_file(p, entry), "^(" IDENTIFIER ")[^=]*=[ a-z.]*Flask\\(",
                        variable)) {
        project_set(p, "with", " --with flask gunicorn");
        project_set(p, "run", "python3 -m gunicorn %.*s:%s --bind $HOST:$PORT --preload",
                    (int)strcspn(entry, "."), entry, variable);
        return &PYTHON;
    }
    project_set(p, "with", "%s", "");
    project_set(p, "run", "python3 %s", entry);
    return has_packages ? &PYTHON : &PYTHON_SCRIPT;
}
