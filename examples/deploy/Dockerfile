# An image of examples/service.py. Build it with BuildKit, in the root of a clone:
#
#     docker build --file examples/deploy/Dockerfile --tag billing:1.0 .

FROM rust:1.100-slim-trixie AS rust

# This stage compiles the wheel. Unlike the slim image, it has a C compiler and git.
FROM python:3.15-trixie AS build
COPY --from=rust /usr/local/cargo /usr/local/cargo
COPY --from=rust /usr/local/rustup /usr/local/rustup
ENV CARGO_HOME=/usr/local/cargo RUSTUP_HOME=/usr/local/rustup PATH=/usr/local/cargo/bin:$PATH
WORKDIR /source
# In your own repository, remove this COPY, and give pip "git+URL@COMMIT" instead of the dot.
COPY . .
RUN pip wheel --no-cache-dir --wheel-dir /wheels .

# The image that you deploy has Python, the package and the service, and no compiler.
FROM python:3.15-slim-trixie
RUN --mount=type=bind,from=build,source=/wheels,target=/wheels \
    pip install --no-cache-dir --no-index /wheels/*.whl
WORKDIR /app
COPY examples/service.py .
# Probes and Prometheus connect from outside the container.
ENV MONITORING_ADDRESS=0.0.0.0:8000
EXPOSE 8000
# Kubernetes can check `runAsNonRoot` only if the user is a number.
USER 10001:10001
# This form starts no shell, so SIGTERM reaches the service.
CMD ["python", "service.py"]
