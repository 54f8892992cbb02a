"""Nine real libraries in three regions, 60 ms apart, before and after `a2 plan --apply`, beside one Redis. Part of .ci/nightly.

Each region has an instance of the application in a process of its own, and a worker of each job queue. Each library has
its own database. Needs django, django-redis, django-cacheops, channels-redis, flask-session, flask-limiter, celery[redis],
rq and bullmq."""
import asyncio, collections, concurrent.futures, itertools, json, multiprocessing, os, signal, statistics, sys, threading, time, uuid
import redis
from nodes import Cluster, Process, a2, cleanup, pause, run, start_redis, until

DELAY_MILLISECONDS = 60
ROUNDS = 30
LIMIT = 5
# By database: the name in a plan, and where its keys belong.
LIBRARIES = [
    ("Django's sessions", "deletion wins"), ("Django's cache", "CRDT"), ("cacheops", "cache keyspace"), ("Channels", "CRDT"),
    ("Flask-Session", "deletion wins"), ("Flask-Limiter", "strong"), ("Celery", "strong"), ("RQ", "strong"), ("BullMQ", "strong")]
QUEUES = "celery", "rq", "bullmq"
# The state of one instance's process.
urlpatterns, browsers, producers, failures, threads, is_stopped = [], {}, {}, [], [], threading.Event()


def note_run(name):
    with open("runs", "a") as runs: runs.write(name + "\n")


def celery_application(url):
    import celery
    application = celery.Celery("shop", broker=url + "/6")
    application.task(name="job")(note_run)
    return application


def work(queue, url):
    import bullmq, rq
    if queue == "celery":
        celery_application(url).worker_main("worker -P solo --without-gossip --without-mingle --without-heartbeat".split())
    if queue == "rq":
        rq.SimpleWorker(["default"], connection=redis.from_url(url + "/7")).work()

    async def serve():
        async def job(job, _): note_run(job.data["name"])
        await bullmq.Worker("jobs", job, {"connection": url + "/8", "autorun": False}).run()

    asyncio.run(serve())


def start_instance(url):
    import bullmq, django, flask, flask_limiter, flask_session, rq
    from django.conf import settings
    settings.configure(
        SECRET_KEY="k", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, SESSION_SAVE_EVERY_REQUEST=True,
        SESSION_ENGINE="django.contrib.sessions.backends.cache", MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "cacheops"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite", "OPTIONS": {"timeout": 30}}},
        CACHEOPS_REDIS=url + "/2", CACHEOPS={"auth.user": {"ops": "all", "timeout": 3600}},
        CHANNEL_LAYERS={"default": {"BACKEND": "channels_redis.core.RedisChannelLayer", "CONFIG": {"hosts": [url + "/3"]}}},
        CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url + "/0"},
                "pages": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url + "/1"}})
    django.setup()
    import django.core.management, django.http, django.test, django.urls
    django.core.management.call_command("migrate", verbosity=0)

    def view(session, action, log_out):
        if action == "login": session["user"] = "alice"
        if action == "logout": log_out()
        return session.get("user", "nobody")

    urlpatterns.append(django.urls.path(
        "<action>", lambda request, action: django.http.HttpResponse(view(request.session, action, request.session.flush))))
    shop, api = flask.Flask("shop"), flask.Flask("api")
    shop.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(url + "/4"), TESTING=True)
    flask_session.Session(shop)
    shop.route("/<action>")(lambda action: view(flask.session, action, flask.session.clear))
    api.config.update(TESTING=True)
    api.limiter = flask_limiter.Limiter(lambda: flask.request.path, app=api, default_limits=[f"{LIMIT}/hour"], storage_uri=url + "/5")
    api.route("/<user>")(lambda user: user)
    browsers.update(django=django.test.Client, flask=lambda: shop.test_client(use_cookies=False), api=api.test_client)

    async def add_to_bullmq(name):
        queue = bullmq.Queue("jobs", {"connection": url + "/8"})
        await queue.add("job", {"name": name}, {"removeOnComplete": True})
        await queue.close()

    tasks, queue = celery_application(url).tasks, rq.Queue(connection=redis.from_url(url + "/7"))
    producers.update(celery=tasks["job"].delay, rq=lambda name: queue.enqueue("libraries.note_run", name),
                     bullmq=lambda name: asyncio.run(add_to_bullmq(name)))


def request(framework, action, cookie=""):
    """Returns the user, and the cookie that the response sets."""
    response = browsers[framework]().get("/" + action, headers={"Cookie": cookie})
    if framework == "flask":
        return response.text, response.headers.get("Set-Cookie", "").split(";")[0]
    return response.content.decode(), "".join(f"{name}={morsel.value}" for name, morsel in response.cookies.items())


def cache(method, *arguments):
    from django.core.cache import caches
    return getattr(caches["pages"], method)(*arguments)


def user(action, name):
    """Returns whether the user is active."""
    from django.contrib.auth.models import User
    found = User.objects.create(username=name) if action == "create" else User.objects.cache(ops="all" if action == "read" else []).get(username=name)
    if action == "disable":
        found.is_active = False
        found.save()
    return found.is_active


def send(channel, number):
    import asgiref.sync, channels.layers
    asgiref.sync.async_to_sync(channels.layers.get_channel_layer().send)(channel, {"number": number})


def receive(channel, count):
    """The layer removes a message in the background, so a short-lived event loop would get it again."""
    import asgiref.sync, channels.layers

    async def numbers():
        found = set()
        while len(found) < count: found.add((await asyncio.wait_for(channels.layers.get_channel_layer().receive(channel), 20))["number"])
        return found

    return asgiref.sync.async_to_sync(numbers)()


def is_admitted(name):
    return browsers["api"]().get("/" + name).status_code == 200


def enqueue(queue):
    name = f"{queue} {uuid.uuid4()}"
    producers[queue](name)
    with open("jobs", "a") as jobs: jobs.write(name + "\n")


def start_load():
    def use_session(framework, _):
        cookie = request(framework, "login")[1]
        assert request(framework, "page", cookie)[0] == "alice"
        request(framework, "logout", cookie)

    def use_cache(_):
        cache("get_or_set", f"row:{int(time.time() * 5)}", "value"), cache("set_many", {"row:7": 1, "menu": 2})

    def use_users(name):
        assert [user(action, name) for action in ("create", "read", "disable", "read")] == [True, True, False, False]

    def use_channel(name):
        send(name, 7)
        assert receive(name, 1) == {7}

    def use_limit(name):
        assert is_admitted(name)

    def repeat(step, pause_seconds):
        while not is_stopped.wait(pause_seconds):
            try: step(uuid.uuid4().hex)
            except Exception as error: failures.append(repr(error))

    steps = [lambda name: use_session("django", name), lambda name: use_session("flask", name), use_cache, use_users, use_channel, use_limit]
    paced = [(step, 0.2) for step in steps] + [(lambda _, queue=queue: enqueue(queue), 2) for queue in QUEUES]
    threads.extend(threading.Thread(target=repeat, args=arguments, daemon=True) for arguments in paced)
    for thread in threads: thread.start()


def stop_load():
    is_stopped.set()
    for thread in threads: thread.join()
    return failures


def instance(port):
    url = f"redis://127.0.0.1:{port}"
    pool = cleanup.enter_context(
        concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), start_instance, [url]))
    call = lambda function, *arguments: pool.submit(function, *arguments).result()
    # The first request of each library imports much, and would miss its race.
    call(request, "django", "login"), call(request, "flask", "login"), call(cache, "get", "hot"), call(is_admitted, "first")
    call(send, "first", 0), call(user, "create", uuid.uuid4().hex)
    call.workers = [
        Process([f"import libraries; libraries.work('{queue}', '{url}')"], f"log-{queue}-{port}", command=[sys.executable, "-B", "-c"],
                variables={"PYTHONPATH": os.path.dirname(__file__)}) for queue in QUEUES]
    return call


def lines(path):
    with open(path, "a+") as file:
        file.seek(0)
        return collections.Counter(file.read().splitlines())


def await_workers():
    """Waits until no job has run for a while, because a lost job never runs, and a second run can come late."""
    runs = None
    while runs != (runs := lines("runs")): time.sleep(8)


def set_links(nodes, policy):
    for node, other in itertools.permutations(nodes, 2): assert node.call(f"A2.LINK {other.number} {policy}") == b"OK"


def measure(regions, nodes=()):
    """Forces a race in each library, and counts what has gone wrong."""
    eu, us, _ = regions
    counts = {}

    def count(name, items, is_wrong):
        time.sleep(1)
        counts[name] = sum(any(is_wrong(region, item) for region in regions) for item in items)

    def race(items, *steps):
        for item in items:
            for region, function, action, *rest in steps:
                region(function, *action.split(), item, *rest)
                time.sleep(0.02)
        return items

    names = lambda: [uuid.uuid4().hex for _ in range(ROUNDS)]
    is_old = lambda region, key: region(cache, "get", key) == "old"
    count("stale after delete", race(names(), (us, cache, "set", "old"), (eu, cache, "delete")), is_old)
    keys = race(names(), (us, cache, "set", "old"))
    eu(cache, "clear")
    count("stale after clear", keys, is_old)
    count("later fills lost", race(names(), (eu, cache, "delete"), (us, cache, "set", "old")), lambda *each: not is_old(*each))
    for framework in "django", "flask":
        page, logout = (us, request, framework + " page"), (eu, request, framework + " logout")
        for order, steps in ("before", [page, logout]), ("after", [logout, page]):
            cookies = [eu(request, framework, "login")[1] for _ in range(ROUNDS)]
            time.sleep(1)
            assert all(us(request, framework, "page", cookie)[0] == "alice" for cookie in cookies)
            count(f"{framework}: logged in by a request {order} the logout", race(cookies, *steps),
                  lambda region, cookie: region(request, framework, "page", cookie)[0] == "alice")
    users = race(names(), (eu, user, "create"))
    count("cacheops: active after being disabled", race(users, (us, user, "read"), (eu, user, "disable")),
          lambda region, name: region(user, "read", name))
    name = uuid.uuid4().hex
    counts["admitted beyond the limit"] = sum(region(is_admitted, name) for region in regions * LIMIT) - LIMIT
    for number in range(ROUNDS): regions[number % 3](send, name, number)
    assert us(receive, name, ROUNDS) == set(range(ROUNDS))
    await_workers()
    earlier = lines("jobs")
    # An idle worker takes a job before other regions have it, so the workers pause until all regions have a backlog.
    workers = [worker.process for region in set(regions) for worker in region.workers]
    for worker in workers: pause(worker)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda region: [region(enqueue, queue) for queue in QUEUES * 3], regions))
    time.sleep(0.5)
    # Nodes take turns with blocking pops while their links are up.
    set_links(nodes, "BLOCK")
    for worker in workers: worker.send_signal(signal.SIGCONT)
    time.sleep(2)
    set_links(nodes, "UP"), set_links(nodes, f"DELAY {DELAY_MILLISECONDS}")
    await_workers()
    runs = lines("runs")
    for queue in QUEUES:
        counts[f"{queue}: jobs lost or run twice"] = sum(runs[name] != 1 for name in lines("jobs") - earlier if name.startswith(queue))
    return counts


def check_latencies(rows, nodes):
    for row in rows:
        for node in nodes:
            client, key = redis.Redis(port=node.port, db=row["db"]), row["prefix"] + "latency"
            for kind, command in ("write_ms", ["SET", key, 1]), ("read_ms", ["GET", key]):
                times = []
                for _ in range(7):
                    start = time.perf_counter()
                    client.execute_command(*command)
                    times.append(1000 * (time.perf_counter() - start))
                predicted, found = row["latency"][f"r{node.number}"][kind], statistics.median(times)
                print(f"{row['used_by']} in r{node.number}, {kind}: {predicted} predicted, {found:.1f} measured")
                assert abs(found - predicted) <= max(predicted / 4, 5)


def plan():
    regions = [instance(start_redis())] * 3
    expected = measure(regions)
    for worker in regions[0].workers: worker.kill()
    nodes = Cluster(3, "--region r{number} --enable-debug-command yes", peers="all", is_plain=True).nodes
    until(lambda: all(node.call("A2.READY") == b"OK" for node in nodes))
    set_links(nodes, f"DELAY {DELAY_MILLISECONDS}")
    regions = [instance(node.port) for node in nodes]
    before = measure(regions, nodes)
    for region in regions: region(start_load)
    applied = a2(f"plan --apply --yes --json --node :{nodes[0].port}", 300)
    print(applied.stderr)
    time.sleep(5)
    failed = [failure for region in regions for failure in region(stop_load)]
    assert applied.returncode == 0 and not failed, failed
    rows = [row for row in json.loads(applied.stdout)["rows"] if row["used_by"]]
    assert [(row["used_by"], row["belongs_in"]) for row in rows] == [([name], home) for name, home in LIBRARIES]
    assert "nothing to apply" in a2(f"plan --watch 0 --node :{nodes[1].port}").stdout
    after = measure(regions, nodes)
    for name in after: print(f"{name}: {before[name]} before the plan, {after[name]} after it, {expected[name]} on Redis")
    assert after == expected and not any(after.values()) and all(before[f"{queue}: jobs lost or run twice"] for queue in QUEUES)
    assert all(worker.process.poll() is None for region in regions for worker in region.workers), "a worker has exited"
    check_latencies(rows, nodes)


if __name__ == "__main__":
    run(globals())
