# Runs the default tests on Debian 12. See docs/internals/testing.md.
name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      # --privileged: tests create namespaces, mounts and TUN devices, and Docker's seccomp profile forbids io_uring.
      # --cgroupns=host: deployed services get cgroups of their own.
      # --init: orphaned processes must be reaped.
      # --volume: the overlay mounts of containers cannot be stacked on Docker's own overlay.
      options: --privileged --cgroupns=host --init --volume /tmp
    steps:
      # Without git, the checkout is an archive. Without npm, the tests of Node.js clients are skipped.
      - name: Install git and npm
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git npm
          git config --system --add safe.directory "$GITHUB_WORKSPACE"

      # gcc 12's AddressSanitizer crashes with more than 28 random address bits, and Ubuntu restricts user namespaces.
      - name: Configure the kernel
        run: |
          echo 28 >/proc/sys/vm/mmap_rnd_bits
          echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns

      # Upgrade tests build the released versions from the history.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false

      - name: Test
        run: ./test

      - name: Upload the logs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs
          path: |
            build/test-report.txt
            build*/meson-logs/log-*.txt
