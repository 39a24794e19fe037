#!/bin/sh
# prepare.sh [--unpack|--classes] JAR_DIRECTORY CLASS_DIRECTORY [DIRECTORY]: copies or unpacks the newest executable JAR into
# DIRECTORY, by default .flotilla/build. If JAR_DIRECTORY is "-", there is no JAR. Run by flotilla deploy.
# With --classes, it takes the classes and JAR_DIRECTORY/dependency in place of a JAR.
# If the project needs a newer Java than the 17 of Debian 12, the release also gets a runtime from this machine's JDK.
# So does a project that is built with an older JDK, because its libraries may fail on the Java of the nodes.
set -eu
mode=
case $1 in --*)
    mode=$1
    shift
esac
build=${3:-.flotilla/build}

module=${1%target}
resources=${module%build/libs}src/main/resources

# The argument is a JAR or a directory of classes.
reject_local_settings() {
    git ls-files --others --ignored --exclude-standard "$resources" 2>/dev/null | grep -v "^$resources/static/" |
        grep -E '\.(properties|ya?ml|env|key|pem|p12|pfx|jks)$|secret|credential' | while read -r file; do
        if [ -e "$1/${file#"$resources"/}" ] || grep -qsF "classes/${file#"$resources"/}" "$1"; then
            echo "$1 contains $file, which git ignores and which may hold secrets." >&2
            echo "Move the file to config/, where Spring Boot finds local settings, and run your build's clean task." >&2
            echo "Pass secrets to the service with flotilla secret set." >&2
            exit 1
        fi
    done
}

# A JAR lacks these pages, and Spring Boot looks for them in the working directory.
copy_pages() {
    if [ -d "${resources%resources}webapp" ]; then
        mkdir -p "$build/src/main"
        cp -R "${resources%resources}webapp" "$build/src/main"
    fi
}

copy_classes() {
    reject_local_settings "$2"
    cp -R "$2" "$build/app"
    mv "$1/dependency" "$build/lib" # Maven would leave the old version of a library beside the new one.
    copy_pages
}

copy_jar() {
    jar=
    for file in "$1"/*.jar "$1"/*.war; do
        if grep -qs org/springframework/boot/loader "$file" && { [ -z "$jar" ] || [ "$file" -nt "$jar" ]; }; then
            jar=$file
        fi
    done
    if [ -z "$jar" ]; then
        echo "There is no executable JAR in $1. Add Spring Boot's plugin to the build, or correct \"prepare\" in flotilla.yaml." >&2
        exit 1
    fi
    reject_local_settings "$jar"
    cp "$jar" "$build/app.jar"
    [ "${jar##*.}" != jar ] || copy_pages
    if [ "$mode" = --unpack ]; then
        mkdir "$build/app"
        (cd "$build/app" && "${JAVA_HOME:+$JAVA_HOME/bin/}jar" -xf ../app.jar)
        rm "$build/app.jar"
        tr -d '\r' <"$build/app/META-INF/MANIFEST.MF" | sed -n 's/^Main-Class: //p' >"$build/main-class"
    fi
}

rm -rf "$build"
mkdir -p "$build"
if [ "$mode" = --classes ]; then
    copy_classes "$1" "$2"
elif [ "$1" != - ]; then
    copy_jar "$1"
fi
cp .flotilla/java.sh "$build"
for helper in first-start.sh keep.sh logback-console.xml; do
    [ ! -e .flotilla/$helper ] || cp .flotilla/$helper "$build"
done

# Byte 7 of a class file is the Java version plus 44.
class=$(find "$2" -name '*.class' -print -quit 2>/dev/null || true)
version=17
[ -z "$class" ] || version=$(($(od -An -j7 -N1 -tu1 "$class") - 44))
echo $version >"$build/java-version"
# The oldest Java on the nodes: 0 if one has none, and empty if they do not tell.
oldest=$(echo "${FLOTILLA_RUNTIMES:-}" | tr ' ' '\n' | sed -n 's/^java=none$/0/p; s/^java=\([0-9]\)/\1/p' | sort -n | head -n 1)

# Sets $found to the version. Java 8 calls itself 1.8.
is_new_enough() {
    found=$("${1}java" -fullversion 2>&1 | sed -n 's/.* full version "\(1\.\)\{0,1\}\([0-9]*\).*/\2/p')
    [ "${found:-0}" -ge "$version" ]
}

# Java 8 has no jlink.
copy_runtime() {
    if [ -n "$bin" ] && [ ! -e "${bin}jlink" ] && [ -d "$bin../jre" ]; then
        cp -RL "$bin../jre" "$build/vendor" || [ -x "$build/vendor/bin/java" ] # Links to optional files may be broken.
    else
        modules=$("${bin}java" --list-modules | sed 's/@.*//' |
            grep -E '^(java\.|jdk\.(charsets|crypto|httpserver|jfr|localedata|management|naming|net|security|unsupported|zipfs))' | paste -sd,)
        "${bin}jlink" --add-modules "$modules" --no-header-files --no-man-pages --output "$build/vendor"
    fi
}

bin=${JAVA_HOME:+$JAVA_HOME/bin/}
if is_new_enough "$bin" && [ "$found" -lt 17 ]; then
    touch "$build/prefer-vendor"
elif [ $version -le 17 ] && [ $version -le "${oldest:-17}" ]; then
    exit 0
fi

# A toolchain of Gradle or Maven may have built the project with another JDK than the default one.
if [ -z "$bin" ] && ! is_new_enough ""; then
    for jdk in /usr/lib/jvm/* "${GRADLE_USER_HOME:-${HOME:-}/.gradle}"/jdks/*; do
        if [ -x "$jdk/bin/jlink" ] && is_new_enough "$jdk/bin/"; then
            bin=$jdk/bin/
            break
        fi
    done
fi
case " ${FLOTILLA_ARCHITECTURES:-$(uname -m)} " in
*" $(uname -m) "*)
    if ! is_new_enough "$bin"; then
        echo "${bin}java is older than Java $version. To include a runtime, set JAVA_HOME to the JDK that builds the project." >&2
    elif copy_runtime; then
        echo "The project needs Java $version, so the release includes a Java runtime."
        exit 0
    fi
esac
if [ $version -gt "${oldest:-$version}" ]; then
    echo "The project needs Java $version, which a node lacks, and this machine cannot add it to the release. Install it on the nodes." >&2
    exit 1
fi
echo "Warning: the release includes no Java runtime, so the nodes need Java $version or later." >&2
