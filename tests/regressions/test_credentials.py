"""Where the bucket and SNS get their cloud credentials."""

import json
import time
from datetime import datetime, timezone

import pytest
from mocks import CLAIM, ONE_PARTITION, Response, Store, as_json, environment, mock_fixture, notify, starts  # noqa: F401
from servers import eventually

ROLES = "/latest/meta-data/iam/security-credentials/"


def keys(name):
    expiration = datetime.fromtimestamp(time.time() + 3600, timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
    return {"AccessKeyId": name, "SecretAccessKey": "secret", "Expiration": expiration}


def aws(service, container_token=None):
    """Adds the credential services of AWS to `service`. The ID of each key says who issued it."""

    def respond(request):
        if request.path == "/container":
            is_allowed = request.headers["Authorization"] == container_token
            return as_json({**keys("container"), "Token": "t"}) if is_allowed else Response(401)
        if request.path == "/latest/api/token":
            return Response(200, "session")
        if request.path == ROLES:
            return Response(200, "role")
        if request.path == f"{ROLES}role":
            return as_json({**keys("instance"), "Token": "t"})
        if request.method == "POST" and request.form.get("Action", "").startswith("AssumeRole"):
            name = f"{request.form['RoleArn'].split('/')[-1]}-for-{request.signer or request.form['WebIdentityToken']}"
            fields = "".join(f"<{key}>{value}</{key}>" for key, value in {**keys(name), "SessionToken": "t"}.items())
            return Response(200, f"<Credentials>{fields}</Credentials>")
        return service(request)

    return respond


def signers_of_claim(cloud):
    return {request.signer for request in cloud.requests if request.path == CLAIM}


@pytest.mark.parametrize("token", ["letmein", None], ids=["token in a variable", "no token"])
def test_the_bucket_uses_container_credentials_without_a_token_file(group, pharos, mock, token):
    """The release used the instance role instead, even with AWS_EC2_METADATA_DISABLED=true."""
    cloud = mock(aws(Store(), token))
    variables = environment(group.folder, cloud, AWS_CONTAINER_CREDENTIALS_FULL_URI=f"{cloud.url}/container")
    variables |= {"AWS_EC2_METADATA_DISABLED": "true"} | ({"AWS_CONTAINER_AUTHORIZATION_TOKEN": token} if token else {})
    group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=variables).ready()
    assert signers_of_claim(cloud) == {"container"}
    assert not [request.path for request in cloud.requests if request.path.startswith("/latest/")]


def without_session_tokens(status, service):
    """Makes the instance metadata of `service` refuse session tokens with `status`, or too late if that is None."""

    def respond(request):
        if request.path != "/latest/api/token":
            return service(request)
        time.sleep(0 if status else 3)
        return Response(status or 500)

    return respond


@pytest.mark.parametrize("status", [403, 404, 405, None])
def test_the_bucket_falls_back_to_version_1_of_the_instance_metadata(group, pharos, mock, status):
    """The release exited with "no AWS credentials"."""
    cloud = mock(without_session_tokens(status, aws(Store())))
    assert starts(group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=environment(group.folder, cloud)))
    assert signers_of_claim(cloud) == {"instance"}


@pytest.mark.parametrize("is_disabled", [False, True], ids=["version 2 is required", "version 1 is disabled"])
def test_instance_metadata_without_version_1_gives_a_reason(group, pharos, mock, is_disabled):
    """The release did not name the hop limit."""
    cloud = mock(without_session_tokens(403, lambda _: Response(401)))
    variables = environment(group.folder, cloud, AWS_EC2_METADATA_V1_DISABLED=is_disabled)
    server = group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=variables)
    assert not starts(server)
    assert ("hop limit" in (server.folder / "log").read_text()) == (ROLES in {request.path for request in cloud.requests}) != is_disabled


def test_a_web_identity_goes_to_the_endpoint_of_the_store(group, pharos, mock):
    """The release sent the token to Amazon, here through a proxy that forwards nothing."""
    cloud, token = mock(aws(Store())), group.folder / "token"
    token.write_text("jwt")
    variables = environment(group.folder, cloud, AWS_ROLE_ARN="arn:aws:iam::1:role/pod", AWS_WEB_IDENTITY_TOKEN_FILE=token, AWS_PROXY_URL=cloud.url)
    del variables["AWS_ENDPOINT_URL_STS"]
    assert starts(group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=variables))
    assert signers_of_claim(cloud) == {"pod-for-jwt"}


def test_the_keys_of_a_credential_process_are_renewed_when_they_expire(group, pharos, mock):
    """The release ignored Expiration and kept the keys for five minutes, so requests failed with ExpiredToken."""
    store, printed, script = Store(), group.folder / "keys.json", group.folder / "keys.sh"
    printed.write_text(json.dumps({"Version": 1, **keys("old"), "Expiration": "SOON"}))
    # The old keys expire three seconds after the node has read them, however long it took to start.
    script.write_text(f"""sed "s/SOON/$(date -u -d '3 seconds' +%FT%TZ)/" '{printed}'\n""")
    (group.folder / ".aws").mkdir()
    (group.folder / ".aws/config").write_text(f"[default]\ncredential_process = sh '{script}'\n")

    def respond(request):
        if request is cloud.requests[0]:
            # The keys expire while the first request is under way.
            printed.write_text(json.dumps({"Version": 1, **keys("new")}))
            expires_at = time.time() + 3
            eventually("the old keys have expired", lambda: time.time() > expires_at)
        elif request.signer == "old":
            return Response(400, "<Error><Code>ExpiredToken</Code></Error>")
        return store(request)

    cloud = mock(respond)
    server = group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=environment(group.folder, cloud))
    has_started = starts(server)
    assert cloud.requests[0].signer == "old"
    assert {request.signer for request in cloud.requests[1:]} == {"new"}
    assert has_started


def signers_of_sns(group, pharos, cloud, sigv4, **variables):
    """Sends an alert through SNS, and returns the keys that signed it. There are none if the notification failed before."""
    # The release has no setting for the address of STS, so the mock is the proxy too.
    sns = {"api_url": f"{cloud.url}/sns", "topic_arn": "arn:aws:sns:us-east-1:1:alerts", "http_config": {"proxy_url": cloud.url}}
    receiver = {"sns_configs": [{**sns, "sigv4": {"region": "us-east-1", **sigv4}}]}
    server = notify(group, pharos, receiver, environment(group.folder, cloud, **variables))

    def signers():
        return {request.signer for request in cloud.requests if request.path == "/sns"}

    def has_failed():
        lines = server.ask("GET", "/metrics")[1].decode().splitlines()
        return any(float(line.split()[-1]) for line in lines if line.startswith("alertmanager_notification_requests_failed_total"))

    eventually("the notification is sent or has failed", lambda: signers() or has_failed(), 30)
    return signers()


def test_sns_uses_the_role_of_the_instance(group, pharos, mock):
    """The release looked only for ~/.aws/credentials, and the notification failed."""
    assert signers_of_sns(group, pharos, mock(aws(lambda _: Response())), {}) == {"instance"}


def test_sns_uses_the_role_of_the_container(group, pharos, mock):
    """The release knew neither ECS task roles nor EKS Pod Identity, and the notification failed."""
    cloud, token = mock(aws(lambda _: Response(), "letmein")), group.folder / "token"
    token.write_text("letmein")
    variables = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{cloud.url}/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token}
    assert signers_of_sns(group, pharos, cloud, {}, **variables) == {"container"}


def test_sns_assumes_a_role_with_a_web_identity(group, pharos, mock):
    """The release ignored the web identity if sigv4.role_arn was set, and the notification failed."""
    cloud, token = mock(aws(lambda _: Response())), group.folder / "token"
    token.write_text("jwt")
    variables = {"AWS_ROLE_ARN": "arn:aws:iam::1:role/pod", "AWS_WEB_IDENTITY_TOKEN_FILE": token}
    assert signers_of_sns(group, pharos, cloud, {"role_arn": "arn:aws:iam::2:role/topic"}, **variables) == {"topic-for-pod-for-jwt"}


def test_a_google_bucket_accepts_workload_identity_federation(group, pharos, mock):
    """The release exited at startup, because it could not read credentials of the type external_account."""
    store, token, credentials = Store(), group.folder / "token", group.folder / "credentials.json"

    def respond(request):
        if request.path == "/sts":
            return as_json({"access_token": f"for-{request.form['subject_token']}", "expires_in": 3600, "token_type": "Bearer"})
        return store(request)

    cloud = mock(respond)
    token.write_text("jwt")
    account = {"type": "external_account", "audience": "pool", "subject_token_type": "urn:ietf:params:oauth:token-type:jwt"}
    credentials.write_text(json.dumps({**account, "token_url": f"{cloud.url}/sts", "credential_source": {"file": str(token)}}))
    variables = environment(group.folder, cloud, GOOGLE_APPLICATION_CREDENTIALS=credentials)
    assert starts(group.pharos(pharos, ONE_PARTITION, "--object-store=gs://right/p", environment=variables))
    assert {request.headers["Authorization"] for request in cloud.requests if request.path == CLAIM} == {"Bearer for-jwt"}
