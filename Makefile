# Every target does its own set-up; a second run finds it done.
SETUP := @sh nfvportal/server/setup.sh
PYTHON := .venv/bin/python
# Without kept bytecode each of the hundreds of processes that tests start would compile our sources again.
unexport PYTHONHOME PYTHONPATH PYTHONDONTWRITEBYTECODE VIRTUAL_ENV DJANGO_SETTINGS_MODULE
.PHONY: help setup run test test-integration test-scenarios test-slow test-rest quick test-long test-walk test-vm test-container test-controllers lint check docs bench paper screenshots lock clean
.DEFAULT_GOAL := help

help:  ## list the targets
	@grep -E '^[a-z-]+: .*##' Makefile | sed -e 's/: .*## /\t/' | expand -t 18

setup: ## virtual environment, front-end files, system packages; for a server of your own
	$(SETUP) run

run: ## start the portal with its live lab (PORT=8000; Ctrl-C stops it)
	$(SETUP) run
	@LAB_ENABLED=$${LAB_ENABLED:-1} exec $(PYTHON) manage.py up

test: ## the linters, the fast tests, and a smoke test of each app on the demo
	$(SETUP) test
	@exec sh tests/run.sh test

test-integration: ## tests/device: agents and kernels
	$(SETUP) test
	@exec sh tests/run.sh integration

test-scenarios: ## tests/system and the slow unit tests
	$(SETUP) test
	@exec sh tests/run.sh scenarios

test-slow: ## both of these in one queue, which is faster
	$(SETUP) test
	@exec sh tests/run.sh slow

quick: ## test without mypy and the demo, and with few Hypothesis examples
	$(SETUP) test
	@HYPOTHESIS_PROFILE=quick exec sh tests/run.sh quick

test-rest: ## what CI leaves out: rates and gaps in tests/timing, and the tests marked long
	$(SETUP) test
	@exec sh tests/run.sh long

test-long: ## test, test-slow and test-rest, with full repetition counts and a random Hypothesis search
	@HYPOTHESIS_PROFILE=search PYTEST_TIMEOUT=0 $(MAKE) --keep-going --jobs=1 test test-slow test-rest

test-walk: ## every pair of features, then random changes on three gateways, checked against a model of the manual (SEED=1 STEPS=200 PAIRS=yes)
	$(SETUP) test
	$(SETUP) loops
	@exec $(PYTHON) -m tests.system.walk.session --seed $(or $(SEED),1) --steps $(or $(STEPS),200) --pairs $(or $(PAIRS),yes)

test-vm: ## scenarios on stock Debian 12 and 13 in virtual machines (ONLY='power and debian12' selects some)
	$(SETUP) test
	$(SETUP) vm
	@exec $(PYTHON) -m pytest -v -n 2 --dist loadgroup --no-loadscope-reorder -k '$(ONLY)' tests/external/vm

test-container: ## the portal in a container: start, enrolment, upgrade and restore, with Podman
	$(SETUP) test
	$(SETUP) container
	@exec $(PYTHON) -m pytest -v tests/external/test_container.py

test-controllers: ## incidents on real OpenDaylight and etcd 3.6 and 3.7; needs Maven and Go (see tests/external/controllers/run.sh)
	$(SETUP) test
	@exec sh tests/external/controllers/run.sh

lint: ## ruff, mypy, import-linter and the JavaScript checks only
	$(SETUP) test
	@exec sh tests/run.sh lint

check: test-long ## the same as test-long

docs: ## regenerate the reference pages in docs/reference/ from the code
	$(SETUP) test
	@exec $(PYTHON) -m tools.reference

bench: ## run all benchmarks and compare the results with their goals
	$(SETUP) test
	$(SETUP) loops
	@exec $(PYTHON) manage.py bench all

paper: ## compare the last benchmark results with papers and other systems
	$(SETUP) test
	@exec $(PYTHON) manage.py paper

screenshots: ## regenerate the manual's screenshots from the demo
	$(SETUP) test
	@exec $(PYTHON) -m tests.system.screenshots

lock: ## make the hashed locks again from pyproject.toml, requirements/*.in and package.json
	$(SETUP) lock

clean: ## remove the environment, the front-end files and all data of the portal
	$(SETUP) clean
