"""django-redis, Django's sessions and Flask-Session in three regions, 60 ms apart, beside one Redis. Part of .ci/nightly.

Each region has an instance of each application, in a process of its own. Needs django, django-redis and flask-session."""
import concurrent.futures, multiprocessing, statistics, time
from nodes import Cluster, a2, cleanup, run, start_redis, until

DELAY_MILLISECONDS = 60
ROUNDS = 30
SESSION_PREFIXES = ":1:django.contrib.sessions.cache,session:"
# The state of one instance's process.
urlpatterns, browsers = [], {}


def start_instance(port):
    import django, flask, flask_session, redis
    from django.conf import settings
    url = f"redis://127.0.0.1:{port}"
    settings.configure(
        SECRET_KEY="k", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, SESSION_SAVE_EVERY_REQUEST=True,
        SESSION_ENGINE="django.contrib.sessions.backends.cache", MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
        CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url + "/0"},
                "pages": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url + "/1"}})
    django.setup()
    import django.http, django.test, django.urls

    def view(session, action, log_out):
        if action == "login": session["user"] = "alice"
        if action == "logout": log_out()
        return session.get("user", "nobody")

    urlpatterns.append(django.urls.path(
        "<action>", lambda request, action: django.http.HttpResponse(view(request.session, action, request.session.flush))))
    application = flask.Flask("shop")
    application.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(url))
    flask_session.Session(application)
    application.route("/<action>")(lambda action: view(flask.session, action, flask.session.clear))
    browsers.update(django=django.test.Client, flask=lambda: application.test_client(use_cookies=False))


def request(framework, action, cookie=""):
    """Returns the user, and the cookie that the response sets."""
    response = browsers[framework]().get("/" + action, headers={"Cookie": cookie})
    if framework == "flask":
        return response.text, response.headers.get("Set-Cookie", "").split(";")[0]
    return response.content.decode(), "".join(f"{name}={morsel.value}" for name, morsel in response.cookies.items())


def cache(method, *arguments):
    from django.core.cache import caches
    return getattr(caches["pages"], method)(*arguments)


def hit_milliseconds():
    cache("set", "hot", "page")
    times = []
    for _ in range(200):
        start = time.perf_counter()
        assert cache("get", "hot") == "page"
        times.append(1000 * (time.perf_counter() - start))
    return round(statistics.median(times), 2)


def instance(port):
    pool = cleanup.enter_context(
        concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), start_instance, [port]))
    call = lambda function, *arguments: pool.submit(function, *arguments).result()
    # The first request of each framework imports much, and would miss its race.
    call(request, "django", "login"), call(request, "flask", "login"), call(cache, "get", "hot")
    return call


def measure(ports, wait_for_replication):
    """Counts the entries and the sessions that any region still has after each kind of race."""
    regions = eu, us, _ = [instance(port) for port in ports]
    counts = {}

    def count(name, items, is_there):
        wait_for_replication()
        counts[name] = sum(any(is_there(region, item) for region in regions) for item in items)

    for method in "delete", "clear":
        keys = [f"{method}:{number}" for number in range(ROUNDS if method == "delete" else 1)]
        for key in keys:
            us(cache, "set", key, "old", 3600)
            time.sleep(0.02)
            eu(cache, method, *[key] * (method == "delete"))
        count(f"stale after {method}", keys, lambda region, key: region(cache, "get", key) == "old")
    keys = [f"refilled:{number}" for number in range(ROUNDS)]
    for key in keys:
        eu(cache, "delete", key)
        time.sleep(0.02)
        us(cache, "set", key, "new", 3600)
    count("later fills lost", keys, lambda region, key: region(cache, "get", key) != "new")
    for framework in "django", "flask":
        for order, steps in ("before", [(us, "page"), (eu, "logout")]), ("after", [(eu, "logout"), (us, "page")]):
            cookies = [eu(request, framework, "login")[1] for _ in range(ROUNDS)]
            wait_for_replication()
            assert all(us(request, framework, "page", cookie)[0] == "alice" for cookie in cookies)
            for cookie in cookies:
                for region, action in steps:
                    region(request, framework, action, cookie)
                    time.sleep(0.02)
            count(f"{framework}: logged in by a request {order} the logout", cookies,
                  lambda region, cookie: region(request, framework, "page", cookie)[0] == "alice")
    return counts, max(region(hit_milliseconds) for region in regions)


def races():
    nodes = Cluster(3, "--region r{number} --enable-debug-command yes", peers="all", is_plain=True).nodes
    until(lambda: all(node.call("A2.READY") == b"OK" for node in nodes))
    setting = a2(f"cluster config set deletion-wins {SESSION_PREFIXES} --node :{nodes[0].port}")
    for node in nodes:
        for other in nodes:
            if other is not node: assert node.call(f"A2.LINK {other.number} DELAY {DELAY_MILLISECONDS}") == b"OK"
    expected, redis_hit = measure([start_redis()] * 3, lambda: None)
    found, hit = measure([node.port for node in nodes], lambda: time.sleep(1))
    for name in found: print(f"{name}: {found[name]} on a2, {expected[name]} on Redis")
    print(f"a hit takes {hit} ms on a2, {redis_hit} ms on Redis")
    assert setting.returncode == 0, setting
    assert found == expected and not any(found.values()) and hit < DELAY_MILLISECONDS / 10


if __name__ == "__main__":
    run(globals())
