# make run           a three-broker cluster, used once by a real client, and stopped again
# make example       examples/orders: a producer, a service and a Spark job that survive a broker's death; needs Java 17
# make bench         figures beside Apache Kafka's, about 15 minutes on a quiet machine: build/bench/index.html; FORM=--quick in one
# make up            the same cluster in the foreground until Ctrl-C
# make test          lint, types and the tests that need only Python, in four processes (WORKERS=4)
# make test-changed  lint, types and the tests that cover the files changed since a commit (SINCE=HEAD); names the long suites
# make test-system   the rest of CI: the wheel, an upgrade, a mixed cluster, the browser; .ci/install has what they need
# make test WITH=system     both in one run, as in CI
# make test-fallback the unit tests of records and appends with the loops uncompiled
# make test-long     all other tests, suite by suite; SUITE='mixed spark' selects some
# make test-release  a sample of the long suites on new seeds, which judges a commit after .ci/run; SEED and STEP repeat a part
# make contract      the tests that run on both Odradek and Apache Kafka, with Kafka's half and bulk volumes
# make check         lint, types and the unit tests of `make test`
# make spark-versions   the Spark source and sink on PySpark 4.0 to 4.3, and the error on 3.5; downloads 2 GB
# make dependencies  a smoke suite on the lowest and the newest dependencies
# make lock          updates tests/constraints.txt to the newest versions
# make loops         compiles the hot loops again if they have changed, as the targets that test do
# make generate      rewrites the pages and lists that come from the code; WITH=kafka adds the table of metrics
# make docs          the documentation as a site, in build/site
# make clean         removes what was built, the environment too

PYTHON ?= python3
VENV ?= .venv
BIN := $(VENV)/bin
# Tests run in so many processes side by side, each taking whole files.
# Many tests of `make test` wait, so it needs a fourth to keep two cores busy.
WORKERS ?= $(if $(filter test,$(MAKECMDGOALS)),4,3)
# If pytest found Odradek's plugin by itself, it would compile the whole product again to rewrite its assertions.
PLUGINS := --disable-plugin-autoload -p xdist -p timeout -p hypothesispytest -p asyncio -p odradek.pytest_plugin
PYTEST := $(BIN)/python -m pytest $(PLUGINS) -n $(WORKERS) --dist loadfile --no-loadscope-reorder
# Generated tests draw this much, unless the caller has chosen a size; see tests/sized.py.
size = ODRADEK_TEST_SIZE=$(or $(ODRADEK_TEST_SIZE),$(1))
# Runs two commands side by side, and fails if one of them does.
beside = $(1) & $(2); status=$$?; wait $$! || status=1; exit $$status
# The code for Windows is checked apart, with a cache of its own.
MYPY := $(BIN)/mypy && $(BIN)/mypy --platform win32 --follow-imports silent --cache-dir .mypy_cache/win32 -p odradek.platform
# Runs tests beside mypy, whose output appears only if it fails. The last line has the result of both.
beside_mypy = @failed=; { $(MYPY); } >$(VENV)/mypy.log 2>&1 & $(1) || failed=pytest; \
	wait $$! || { cat $(VENV)/mypy.log; failed="mypy$${failed:+ and $$failed}"; }; \
	if [ "$$failed" ]; then echo "FAILED: $$failed"; exit 1; else echo "PASSED: ruff, mypy and pytest"; fi
# Prints the slowest tests, and each suite's minutes beside its budget.
TIMES := --durations=15
SINCE ?= HEAD
UNIT_TESTS = $(call size,small) $(PYTEST) --tier default tests/unit
FALLBACK_TESTS := tests/unit/log/records $(wildcard tests/unit/log/partition/test_*append*.py) tests/unit/log/partition/test_partition_log.py
# Each of these targets runs one folder of tests, whatever their tiers. The help offers `make test-long` instead.
SUITES := applications installation clients cluster console faults fuzz campaign soak operations simulation spark tiering docker reference zookeeper site

.PHONY: help run example up bench test test-changed test-system test-fallback test-long test-release contract lock loops check lint types unit dependencies spark-versions generate docs $(SUITES) clean

help:
	@for file in $(MAKEFILE_LIST); do sed -n '/^#/!q; s/^# //p' $$file; done

# The other core byte-compiles the product meanwhile, which brokers that start together would each do.
$(VENV)/bin/python:
	@command -v $(PYTHON) >/dev/null || { echo "odradek: $(PYTHON) is not installed; install Python 3.11 to 3.15, or say make PYTHON=..."; exit 1; }
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "odradek: $(PYTHON) is older than 3.11; install 3.11 to 3.15, or say make PYTHON=..."; exit 1; }
	@$(PYTHON) -c 'import venv, ensurepip' 2>/dev/null || { echo "odradek: $(PYTHON) has no venv module; on Debian: apt-get install python3-venv"; exit 1; }
	$(call beside,$(PYTHON) -m compileall -qq $(filter-out spark_jobs,$(PRODUCT)) || true,$(PYTHON) -m venv $(VENV))

BUILT_FROM := pyproject.toml hatch_build.py
PRODUCT := broker controller log network odradek spark_jobs timer
# The loops that Cython compiles. Only the tests' environment has Cython, so pip compiles them for the others.
TYPED := $(shell find $(PRODUCT) -name '[a-z]*.pxd')
LOOPS := $(TYPED) $(wildcard $(TYPED:.pxd=.py))
export ODRADEK_OBJECTS ?= $(CURDIR)/build/objects

# pip would byte-compile every module of the libraries and the build tools. Python keeps the few that are imported.
CACHING := PYTHONDONTWRITEBYTECODE=
INSTALL := $(CACHING) PIP_COMPILE=0 $(BIN)/python -m pip install --quiet --disable-pip-version-check
# These print requirements: those of pyproject.toml, and those of the built package, to which hatch_build.py may add one.
DECLARED := import tomllib; p = tomllib.load(open("pyproject.toml", "rb")); \
	print(*p["tool"]["hatch"]["metadata"]["hooks"]["custom"]["dependencies"], *p["project"]["optional-dependencies"]["dev"], sep="\n")
BUILT := from importlib.metadata import requires; print(*requires("odradek"), sep="\n")
install_printed = $(BIN)/python -c '$(1)' >$(VENV)/requirements.txt && $(INSTALL) --requirement $(VENV)/requirements.txt

# The libraries are installed while the loops compile. By itself, pip would fetch them afterwards.
$(VENV)/.dev: $(VENV)/bin/python $(BUILT_FROM) $(LOOPS)
	@echo "Installing Odradek in $(VENV) and compiling its loops"
	@$(call beside,$(call install_printed,$(DECLARED)),$(INSTALL) --no-deps --editable .)
	@$(call install_printed,$(BUILT))
	@touch $@

$(VENV)/.spark: $(VENV)/bin/python $(BUILT_FROM) $(LOOPS)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --editable '.[dev,spark]'
	@touch $@

# PIP_CONSTRAINT and PIP_BUILD_CONSTRAINT pin the build backend, in older and newer releases of pip.
LOCK := tests/constraints.txt
PIP := $(BIN)/python -m pip --quiet --disable-pip-version-check
LOCKED := PIP_CONSTRAINT=$(LOCK) PIP_BUILD_CONSTRAINT=$(LOCK) $(PIP)
# gssapi is built from source where Kerberos is installed. That takes minutes with optimization, which no test needs.
# Its build pins a Cython of its own, so the lock applies only to its version.
KERBEROS = $(shell command -v krb5-config 2>/dev/null)
BUILD_GSSAPI = $(if $(KERBEROS),CFLAGS='-O0 -g0' $(PIP) wheel --no-deps --constraint $(LOCK) --wheel-dir $(VENV)/wheels gssapi,true)

$(VENV)/.test: $(VENV)/bin/python $(BUILT_FROM) $(LOCK)
	$(call beside,$(BUILD_GSSAPI),$(LOCKED) install --no-compile --editable '.[test]')
	$(if $(KERBEROS),$(LOCKED) install --no-compile --find-links $(VENV)/wheels gssapi)
	@touch $@

loops: $(VENV)/.test
	@$(BIN)/python hatch_build.py

# Compiles the product, the tests and the libraries that they import once, instead of in each test process.
# Meanwhile mypy fills its cache on the other core. The checks themselves report the errors of both.
COLLECT := $(CACHING) $(BIN)/python -m pytest $(PLUGINS) --collect-only --tier default --tier system tests
$(VENV)/.compiled: $(VENV)/.test | loops
	$(BIN)/python -m compileall -q -j 0 $(PRODUCT)
	$(BIN)/mypy >/dev/null & $(COLLECT) >/dev/null; wait
	@touch $@

# The releases of numpy and pandas that serve the older Pythons have no wheels for 3.15.
lock:
	$(PYTHON) -m venv --clear build/lock
	build/lock/bin/python -m pip install --quiet --disable-pip-version-check --no-compile '.[test,kerberos]'
	{ echo '# The versions that `make test` installs. Written by `make lock`.'; build/lock/bin/python -m pip freeze --all --exclude odradek --exclude pip; } \
		| sed -E 's/^(numpy|pandas)==.*/&; python_version < "3.15"/' >$(LOCK)

run: $(VENV)/.dev
	$(CACHING) $(BIN)/python -m odradek.dev.demo

# A missing Java is reported before PySpark is downloaded.
example: $(VENV)/bin/python
	@$(BIN)/python examples/orders/orders/java.py
	@$(MAKE) --no-print-directory --silent $(VENV)/.spark
	cd examples/orders && "$(abspath $(BIN))/python" -m orders

up: $(VENV)/.dev
	$(CACHING) $(BIN)/odradek dev --brokers 3

bench: loops
	$(BIN)/python -m benchmarks.suite $(FORM)

check: $(VENV)/.compiled lint
	$(call beside_mypy,$(UNIT_TESTS))

lint: $(VENV)/.test
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(VENV)/.test
	$(MYPY)

unit: $(VENV)/.compiled
	$(UNIT_TESTS)

contract: loops
	ODRADEK_TEST_BULK=1 $(PYTEST) -m contract tests

$(SUITES): loops
	$(PYTEST) tests/$@

spark-versions: loops
	ODRADEK_TEST_ALL_SPARKS=1 $(BIN)/python -m pytest tests/spark/test_releases.py tests/spark/test_limits.py tests/spark/test_endings.py

dependencies: $(VENV)/.test
	$(BIN)/python -m tests.dependencies $(RESOLUTIONS)

# Baselines, such as the bytecode ceilings, do not belong here: rewriting them would accept a regression.
generate: loops
	$(if $(filter-out kafka,$(WITH)),$(error WITH is empty or kafka))
	$(if $(WITH),ODRADEK_WRITE_DOCS=1 ODRADEK_REQUIRE_REFERENCE=1 $(BIN)/python -m pytest $(PLUGINS) tests/contract/test_metrics.py::test_the_documentation_is_up_to_date)
	$(BIN)/python -m tests.site.generated
	$(BIN)/python -m tests.installation.interface

docs: $(VENV)/.test
	NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs build

test: $(VENV)/.compiled lint
	$(if $(filter-out system,$(WITH)),$(error WITH is empty or system; `make test-long` runs the long tier))
	@echo "This run leaves out $(if $(WITH),,'make test-system' and )'make test-long'; see docs/development/testing.md."
	$(call beside_mypy,$(call size,$(if $(WITH),medium,small)) $(PYTEST) --tier default $(if $(WITH),--tier system $(TIMES)) tests)

test-changed: $(VENV)/.compiled lint
	$(call beside_mypy,$(call size,small) $(BIN)/python -m tests.changed '$(SINCE)' -- $(PYTEST))

test-system: $(VENV)/.compiled
	$(call size,medium) $(PYTEST) --tier system $(TIMES) tests

test-fallback: $(VENV)/.compiled
	ODRADEK_NO_EXTENSIONS=1 $(call size,small) $(PYTEST) --tier default $(FALLBACK_TESTS)

test-long: loops
	$(BIN)/python -m tests.long --workers $(WORKERS) $(SUITE)

test-release: loops
	$(BIN)/python -m tests.release --workers $(WORKERS) $(SEED:%=--seed %) $(STEP)

include docker/compose.mk

clean:
	rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .hypothesis build dist *.egg-info odradek/platform/loops.txt odradek/platform/loops-*.so
