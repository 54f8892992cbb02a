"""Moves a running application to three nodes with TLS and back, as the guide says. The source is Redis under Sentinel,
or one that refuses the commands that hosted services do.

    moved_application.py A2 <sentinel | hosted>

Each of its three instances has a Django process, a Celery worker and a Sidekiq worker. A request uses a session, the
cache and a lock of redis-py, and enqueues a Celery task. Needs Debian's ruby-sidekiq, and django and celery[redis] from PyPI.
"""
import collections, re, sys, time

from moving import Move, Redis, start_under_sentinel
from nodes import Process, run, until, write

APPLICATION = """
import os, signal, sys, time, uuid
import celery, django.conf, redis

url, options = os.environ['REDIS_URL'], os.environ['URL_OPTIONS']
app = celery.Celery('application', broker=f'{url}/1{options}')
app.conf.task_publish_retry = False

def note(path, line):
    with open(path, 'a') as file: file.write(f'{line}\\n')

@app.task(name='job')
def job(name): note('runs', name)

if __name__ == '__main__':
    django.conf.settings.configure(SECRET_KEY='key', CACHES={
        'default': {'BACKEND': 'django.core.cache.backends.redis.RedisCache', 'LOCATION': f'{url}/0{options}'}})
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import cache
    stops = []
    signal.signal(signal.SIGTERM, lambda *_: stops.append(1))
    client = redis.Redis.from_url(f'{url}/0{options}', retry=redis.retry.Retry(redis.backoff.NoBackoff(), 0))
    session, visits = SessionStore(), 0
    session.create()
    while not stops:
        session = SessionStore(session.session_key)
        assert session.get('visits', 0) == visits
        session['visits'] = visits = visits + 1
        session.save()
        cache.set(name := uuid.uuid4().hex, visits, 60)
        assert cache.get(name) == visits
        with client.lock('lock:stock', timeout=60, sleep=0.01):
            os.mkdir('holder')
            client.incr('requests')
            os.rmdir('holder')
        job.delay(name)
        note('enqueued', name), note('requests', os.getpid())
        time.sleep(0.1)
"""
SIDEKIQ = """
require 'sidekiq'
Sidekiq.options[:poll_interval_average] = 1
Sidekiq.redis = { url: ENV['REDIS_URL'] + '/2', ssl_params: { ca_file: 'certificates/ca.crt' }, reconnect_attempts: 0 }
class Job
  include Sidekiq::Worker
  def perform(name) = File.write('runs', "#{name}\\n", mode: 'a')
end
if $0 == __FILE__
  trap('TERM') { $stop = true }
  until $stop
    Job.perform_in(1, name = SecureRandom.hex)
    File.write('enqueued', "#{name}\\n", mode: 'a')
    sleep 0.1
  end
end
"""


def lines(path):
    with open(path) as file:
        return file.read().split()


class Instance:
    count = 0

    def __init__(self, url):
        Instance.count += 1
        options = "?ssl_cert_reqs=required&ssl_ca_certs=certificates/ca.crt" if url.startswith("rediss") else ""
        commands = [f"{sys.executable} application.py", "ruby application.rb", "sidekiq -r ./application.rb -c 2",
                    f"{sys.executable} -m celery -A application worker -P solo -l info -n worker{self.count} --without-mingle"]
        self.processes = [Process([], f"log-{self.count}-{index}", line.split(), {"REDIS_URL": url, "URL_OPTIONS": options})
                          for index, line in enumerate(commands)]
        self.processes[0].wait_for(lambda: str(self.processes[0].process.pid) in lines("requests"))
        self.processes[3].logs("ready.")

    def stop(self, places=range(4)):
        for process in (self.processes[place] for place in places):
            process.stop()
            assert not re.search("Error|ERROR|Traceback", process.log), process.log[-3000:]


def migrate(is_hosted):
    for path, text in ("application.py", APPLICATION), ("application.rb", SIDEKIQ), ("requests", ""):
        write(path, text)
    if is_hosted:
        refusals = [f'rename-command {name} ""' for name in ("PSYNC", "CONFIG", "MONITOR")]
        primary = Redis(*refusals, "notify-keyspace-events AE", "user default on nopass ~* &* +@all -client|unblock")
    else:
        primary, replica, sentinel = start_under_sentinel()
    primary.client.connection_pool.disconnect()
    move = Move(primary.address if is_hosted else f"redis+sentinel://{sentinel.address}/main", 3, tool_flags="")
    old_urls = [f"redis://{primary.address}"] * 3
    instances = [Instance(url) for url in old_urls]

    def redeploy(urls):
        for index, url in enumerate(urls):
            former, instances[index] = instances[index], Instance(url)
            former.stop()

    def step(flags, status=0):
        print(f"$ a2 migrate {flags}\n{(output := move(flags, status))}", flush=True)
        served = len(lines("requests"))
        until(lambda: len(lines("requests")) > served + 100)
        return output

    def proposals():
        """Celery and Sidekiq need whole databases, which auto leaves to the operator."""
        return re.search("Give (.*) to accept that", step("--strong auto", status=1))[1]

    assert "refuses CLIENT UNBLOCK" in step("--check") if is_hosted else "--strong 0:lock:" in step("--check", status=1)
    if is_hosted:
        step("--strong auto")
    else:
        step(proposals() + " --strong auto")
    redeploy([f"rediss://localhost:{node.tls_port}" for node in move.nodes])
    if is_hosted:
        step(proposals() + " --strong auto")
    assert "direct connections to the source: 0" in step("--yes")
    time.sleep(20)
    step("--back")
    redeploy(old_urls)
    step("--cancel")
    for instance in instances:
        instance.stop([0, 1])
    until(lambda: set(lines("runs")) >= set(lines("enqueued")))
    for instance in instances:
        instance.stop([2, 3])
    twice = [name for name, count in collections.Counter(lines("runs")).items() if count > 1]
    counter = int(primary.client.get("requests"))
    print(f"{len(lines('requests'))} requests, the counter is {counter}; {len(lines('enqueued'))} jobs, {len(twice)} run twice")
    assert not twice and counter == len(lines("requests")) and (is_hosted or not replica.is_closed)


run({"sentinel": lambda: migrate(is_hosted=False), "hosted": lambda: migrate(is_hosted=True)})
