# Flotilla: one C program that is a small team's whole microservice platform.
# The source is in src/SUBSYSTEM/LAYER/MODULE; src/meson.build makes one static library of each layer.
project('flotilla', 'c',
  version: '0.6.0',
  meson_version: '>=1.0.0',
  default_options: ['c_std=gnu2x', 'warning_level=0', 'optimization=2', 'debug=true', 'b_ndebug=false'])

cc = meson.get_compiler('c')
profile = get_option('profile')
subdir('tools/installed')

# One list for both compilers; what a compiler does not know is dropped.
warnings = [
  '-Wall', '-Wextra', '-Wpedantic', '-Wconversion', '-Wsign-conversion', '-Wshadow', '-Wundef', '-Wvla', '-Walloca',
  '-Wwrite-strings', '-Wstrict-prototypes', '-Wmissing-prototypes', '-Wold-style-definition',
  '-Wredundant-decls', '-Wnested-externs', '-Wpointer-arith', '-Wcast-align', '-Wcast-qual',
  '-Wformat=2', '-Wswitch-enum', '-Wimplicit-fallthrough', '-Wdouble-promotion', '-Wfloat-equal',
  '-Wdate-time', '-Winit-self', '-Wnull-dereference',
]
# Frames say nothing where they may not be optimised.
if profile != 'fuzz'
  warnings += ['-Wframe-larger-than=16384']
endif
if cc.get_id() == 'gcc'
  warnings += [
    '-Wlogical-op', '-Wduplicated-cond', '-Wduplicated-branches', '-Wformat-signedness',
    '-Wcast-align=strict', '-Wimplicit-fallthrough=5', '-Warray-bounds=2',
  ]
else
  warnings += [
    '-Wcomma', '-Wassign-enum', '-Wconditional-uninitialized', '-Wmissing-variable-declarations',
    '-Wthread-safety',
  ]
endif
# gcc 12's -Wnull-dereference is a path-sensitive guess, wrong in sanitizer builds and about what tests have asserted.
if cc.get_id() == 'gcc'
  warnings += ['-Wno-null-dereference']
endif
always_errors = [
  '-Werror=implicit-function-declaration', '-Werror=implicit-int', '-Werror=incompatible-pointer-types',
  '-Werror=int-conversion', '-Werror=return-type', '-Werror=format=2', '-Werror=missing-prototypes',
  '-Werror=undef', '-Werror=shift-overflow', '-Werror=unused-result',
]
hardening = [
  '-fstack-protector-strong', '-fstack-clash-protection', '-fcf-protection', '-fno-common',
  '-fno-strict-aliasing', '-fno-omit-frame-pointer',
]
c_args = warnings + always_errors + hardening + ['-D_GNU_SOURCE']
# Nodes of all architectures must come to the same state: char has a sign, and a product is rounded before it is added, as on x86-64.
if host_machine.cpu_family() != 'x86_64'
  c_args += ['-fsigned-char', '-ffp-contract=off', '-mbranch-protection=standard']
endif
link_args = ['-Wl,-z,relro,-z,now']
if profile == 'release'
  c_args += ['-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=3']
  # Meson compiles static libraries as if for a shared one, where no exported function may be inlined in its own file.
  c_args += ['-fno-semantic-interposition', '-fno-plt']
  # The training of tools/optimize covers only the main operations. Code that it runs rarely or never must not be optimized for size.
  if get_option('b_pgo') == 'use'
    partial_profile = ['-fprofile-partial-training', '--param=hot-bb-count-ws-permille=1000']
    c_args += partial_profile + ['-Wno-missing-profile']
    link_args += partial_profile
  endif
elif profile == 'dev'
  c_args += ['-Werror', '-O1', '-fsanitize=address,undefined', '-fno-sanitize-recover=all']
  # Tests start the program thousands of times. Half of a start was to move the sanitizers' 400,000 pointers, and to
  # load and search for leaks a second library of theirs. With the shared libasan, the search for uses of a stack frame after
  # its return also looks up a thread-local variable in most calls, which makes unit tests and simulators a quarter slower.
  link_args += ['-fsanitize=address,undefined', '-no-pie'] + (cc.get_id() == 'gcc' ? ['-static-libasan', '-static-libubsan'] : [])
elif profile == 'tsan'
  c_args += ['-Werror', '-O1', '-fsanitize=thread']
  link_args += ['-fsanitize=thread'] + (cc.get_id() == 'gcc' ? ['-static-libtsan'] : [])
elif profile == 'fuzz'
  c_args += ['-Werror', '-fsanitize=address,undefined,fuzzer-no-link', '-fno-sanitize-recover=all']
  link_args += ['-fsanitize=address,undefined']
endif
# With lld, the hundreds of test programs are linked in a third of the time. The release binary keeps the default linker.
test_link_args = cc.links(empty_program, args: ['-fuse-ld=lld', uncached], name: 'lld') ? ['-fuse-ld=lld'] : []
if profile != 'release'
  link_args += test_link_args
endif
add_project_arguments(cc.get_supported_arguments(c_args), language: 'c')
add_project_link_arguments(link_args, language: 'c')

threads_dep = dependency('threads')

subdir('src')
# Declared here, so that the program is build/flotilla. flotilla_exe is for the tests that start it.
flotilla_exe = disabler()
if get_option('program') != ''
  flotilla_exe = custom_target('flotilla', input: get_option('program'), output: 'flotilla', command: ['cp', '@INPUT@', '@OUTPUT@'],
    install: true, install_dir: get_option('bindir'), install_tag: 'runtime')
elif app_main.length() > 0
  flotilla_exe = executable('flotilla', app_main, dependencies: app_dep, install: true)
endif

# One file for any Linux (docs/guides/install.md), from the same objects. Snappy is written in C++, and does not say so.
if get_option('static')
  objects = []
  archives = []
  foreach layer, _ : layers
    objects += get_variable(layer + '_lib').extract_all_objects(recursive: false)
    foreach dep : get_variable(layer + '_deps')
      archives += dep.type_name() == 'pkgconfig' ? dependency(dep.name(), static: true) : dep
    endforeach
  endforeach
  executable('flotilla-static', app_main, app_static_main, objects: objects, build_by_default: false,
    dependencies: [app_dep.partial_dependency(compile_args: true), archives],
    link_args: ['-static-pie', '-lstdc++', '-Wl,--strip-debug'])
endif

# Man pages and completions are written by the program; a cross build needs an exe_wrapper for that.
manuals = []
if not meson.can_run_host_binaries()
  warning('no exe_wrapper: man pages and completions are left out')
elif profile in ['release', 'dev']
  manuals += custom_target('man', output: ['man1', 'man5'], command: [flotilla_exe, 'help', '--man', '@OUTDIR@'],
    install: true, install_dir: get_option('mandir'), install_tag: 'man')
  # Debian's zsh looks into the first only below /usr, and into the second only below /usr/local.
  zsh_dir = get_option('prefix') == '/usr' ? 'zsh/vendor-completions' : 'zsh/site-functions'
  foreach shell, place : {
    'bash': ['flotilla.bash', 'bash-completion/completions'],
    'zsh': ['_flotilla', zsh_dir],
    'fish': ['flotilla.fish', 'fish/vendor_completions.d'],
  }
    manuals += custom_target(shell, output: place[0], command: [flotilla_exe, 'completion', shell], capture: true,
      install: true, install_dir: get_option('datadir') / place[1], install_tag: 'runtime')
  endforeach
endif
# `flotilla dev --demo` prefers these files, or those beside the build directory, to its embedded copy.
install_subdir('demo', install_dir: get_option('datadir') / 'flotilla', exclude_directories: '__pycache__')
install_subdir('examples', install_dir: get_option('datadir') / 'flotilla',
  exclude_directories: ['shop/backend/__pycache__', 'spring/billing/target', 'spring/orders/target', 'spring/stock/target',
    'spring/storefront/target', 'spring/target', 'spring/tax/target', 'spring/tax-api/target'],
  exclude_files: ['fleet/static/.gitignore', 'shop/compose/.gitignore', 'spring/.gitignore'])
subdir('system')

if not get_option('tests').disabled()
  subdir('bench')
endif

# The simulator, build/sim. tests/sim lists its sources; tests/meson.build registers its runs.
cmocka_dep = dependency('cmocka', required: get_option('tests'))
if cmocka_dep.found()
  subdir('tests/sim')
  sim_exe = disabler()
  if sim_sources.length() > 0
    sim_exe = executable('sim', sim_sources, dependencies: sim_deps, include_directories: sim_inc,
      implicit_include_directories: false)
  endif
  sim_ap_store_exe = executable('sim-ap-store', sim_ap_store_sources, dependencies: [base_dep, core_dep, io_dep],
    include_directories: sim_inc, implicit_include_directories: false)
  sim_logs_exe = executable('sim-logs', sim_logs_sources, dependencies: sim_deps,
    include_directories: sim_inc, implicit_include_directories: false)
  sim_fleet_exe = executable('sim-fleet', sim_fleet_sources, dependencies: [base_dep, core_dep, io_dep],
    include_directories: sim_inc, implicit_include_directories: false)
  # The exploration, build/explore: every order of everything that can happen, within bounds.
  subdir('tests/explore')
  explore_exe = executable('explore', explore_sources, dependencies: [base_dep, core_dep],
    include_directories: include_directories('tests/explore'), link_args: explore_link_args,
    implicit_include_directories: false)
  # Scenarios told as text, build/story.
  subdir('tests/golden')
  story_exe = executable('story', story_sources, dependencies: [base_dep, core_dep],
    include_directories: include_directories('tests/golden'), implicit_include_directories: false)
  subdir('tests')
endif
