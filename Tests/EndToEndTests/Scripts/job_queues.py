"""Runs Sidekiq, Celery and BullMQ on a strong database of three regions, 40 ms apart, and counts each job's runs.

    job_queues.py A2 [--jobs N] [--faults | --cure] [sidekiq] [celery] [bullmq]

Producers and workers use all three nodes. With --faults they use two, and the third, which is pinned as the owner,
is killed, paused and cut off in turn. With --cure they begin on the CRDT keys of two nodes, and a2 plan --apply
has to stop jobs from running twice. Needs Debian's ruby-sidekiq, and celery[redis] and bullmq from PyPI.
"""
import argparse, collections, contextlib, itertools, os, re, shutil, signal, subprocess, sys, tempfile, threading, time

import redis
from nodes import Cluster, Process, cleanup

# Each application is one file that works as producer (FIRST LAST) and as worker. A job appends its number to $RUNS.
SIDEKIQ = """
require 'sidekiq'
Sidekiq.options[:poll_interval_average] = 1
class Job
  include Sidekiq::Worker
  def perform(number) = File.write(ENV['RUNS'], "#{number}\\n", mode: 'a')
end
if $0 == __FILE__
  Sidekiq.redis = { size: 50, network_timeout: 30 }
  numbers = (ARGV[0].to_i...ARGV[1].to_i).group_by { |number| number % 50 }.values
  numbers.map { |part| Thread.new { part.each { |number| Job.perform_in(2, number) } } }.each(&:join)
else
  Sidekiq.redis = { network_timeout: 30 }
end
"""
CELERY = """
import celery, concurrent.futures, os, sys
app = celery.Celery('application', broker=os.environ['REDIS_URL'])
app.conf.broker_pool_limit = 50
@app.task(name='job')
def job(number):
    with open(os.environ['RUNS'], 'a') as runs: runs.write(f'{number}\\n')
if __name__ == '__main__':
    list(concurrent.futures.ThreadPoolExecutor(50).map(job.delay, range(int(sys.argv[1]), int(sys.argv[2]))))
"""
BULLMQ = """
import asyncio, bullmq, os, sys
options = {'connection': os.environ['REDIS_URL']}
async def job(job, token):
    with open(os.environ['RUNS'], 'a') as runs: runs.write(f"{job.data['number']}\\n")
async def main():
    # A worker or a queue has one command under way at a time, whatever its concurrency.
    if len(sys.argv) == 1:
        workers = [bullmq.Worker('jobs', job, dict(options)) for _ in range(10)]
        await asyncio.Event().wait()
    numbers = iter(range(int(sys.argv[1]), int(sys.argv[2])))
    async def produce(queue):
        for number in numbers: await queue.add('job', {'number': number}, {'delay': 2000, 'removeOnComplete': True})
    await asyncio.gather(*[produce(bullmq.Queue('jobs', dict(options))) for _ in range(10)])
asyncio.run(main())
"""
CELERY_WORKER = '-m celery -A application worker -P solo --without-gossip --without-mingle --without-heartbeat'
# File, text, interpreter, the worker's command, and workers on each node. One worker waits for each round trip.
APPLICATIONS = {
    'sidekiq': ('application.rb', SIDEKIQ, 'ruby', ['sidekiq', '-r', './application.rb', '-c', '5'], 6),
    'celery': ('application.py', CELERY, sys.executable, [sys.executable] + CELERY_WORKER.split(), 10),
    'bullmq': ('application.py', BULLMQ, sys.executable, [sys.executable, 'application.py'], 1),
}


class Regions(Cluster):
    def __init__(self, count=3, strong='--strong 0:'):
        flags = '--region region-{number} --threads 1 --enable-debug-command yes ' + strong
        super().__init__(count, flags, peers='all', is_plain=True)
        self.numbered = {node.number: node for node in self.nodes}

    def call(self, node, *words):
        """Repeats the command while the node starts or has no quorum."""
        for attempts_left in reversed(range(300)):
            try:
                return redis.Redis(port=self.numbered[node].port, protocol=2, socket_timeout=40).execute_command(*words)
            except redis.RedisError:
                if self.numbered[node].process.poll() is not None: sys.exit(f'node {node} has exited: see {os.getcwd()}')
                if not attempts_left: raise
                time.sleep(0.2)

    def set_links(self, node, *policy):
        for other in self.numbered.keys() - {node}:
            self.call(node, 'A2.LINK', other, *policy)
            self.call(other, 'A2.LINK', node, *policy)

    def inject_faults(self, is_over, injected):
        for fault in itertools.cycle(['kill', 'pause', 'cut']):
            self.call(1, 'A2.KEYSPACE', 'OWNER', self.call(1, 'A2.KEYSPACE', 'OF', 'key'), 3)
            if is_over.wait(8): return
            if fault == 'cut': self.set_links(3, 'BLOCK')
            else: self.numbered[3].process.send_signal(signal.SIGKILL if fault == 'kill' else signal.SIGSTOP)
            injected.append(fault)
            time.sleep(4)
            if fault == 'kill': self.numbered[3].start()
            if fault == 'pause': self.numbered[3].process.send_signal(signal.SIGCONT)
            self.set_links(3, 'UP')
            self.set_links(3, 'DELAY', 20)


def run(name, cluster, jobs, has_faults):
    file, text, interpreter, worker, workers = APPLICATIONS[name]
    runs, nodes = os.path.abspath('runs'), [1, 2] if has_faults else [1, 2, 3]
    for path, contents in (file, text), (runs, ''):
        with open(path, 'w') as output: output.write(contents)
    for node in cluster.numbered: cluster.call(node, 'GET', 'key')
    for node in cluster.numbered: cluster.set_links(node, 'DELAY', 20)
    is_over, injected, start = threading.Event(), [], time.monotonic()
    faults = threading.Thread(target=cluster.inject_faults, args=(is_over, injected), daemon=True)
    if has_faults: faults.start()
    for index, node in enumerate(nodes):
        variables = {'REDIS_URL': f'redis://127.0.0.1:{cluster.numbered[node].port}', 'RUNS': runs}
        bounds = [str(jobs * part // len(nodes)) for part in (index, index + 1)]
        Process(bounds, f'log-producer-{node}', command=[interpreter, file], variables=variables)
        for number in range(workers): Process([], f'log-worker-{node}-{number}', command=worker, variables=variables)
    counts, last_change = collections.Counter(), time.monotonic()
    # A second run of a job can come late, so the count goes on for a while after the last job.
    while time.monotonic() - last_change < (10 if len(counts) == jobs else 120):
        time.sleep(1)
        with open(runs) as lines: latest = collections.Counter(lines)
        if latest != counts: counts, last_change = latest, time.monotonic()
    is_over.set()
    if has_faults: faults.join(120)
    lost, repeated = jobs - len(counts), sum(count > 1 for count in counts.values())
    print(f'{name}: {jobs} jobs in {last_change - start:.0f} s under {len(injected)} faults: '
          f'{lost} lost, {repeated} run twice', flush=True)
    return lost == repeated == 0 and len(injected) >= (3 if has_faults else 0)


def cure(name, cluster, a2):
    file, text, interpreter, worker, _ = APPLICATIONS[name]
    runs, enqueued = os.path.abspath('runs'), 0
    for path, contents in (file, text), (runs, ''):
        with open(path, 'w') as output: output.write(contents)
    for node in cluster.numbered: cluster.call(node, 'A2.READY')
    cluster.set_links(1, 'DELAY', 20)
    variables = {number: {'REDIS_URL': f'redis://127.0.0.1:{node.port}', 'RUNS': runs} for number, node in cluster.numbered.items()}
    for node in variables: Process([], f'log-worker-{node}', command=worker, variables=variables[node])
    def counts():
        with open(runs) as lines: return collections.Counter(map(int, lines))
    def produce():
        nonlocal enqueued
        for own in variables.values():
            subprocess.run([interpreter, file, str(enqueued), str(enqueued + 50)], env=os.environ | own, check=True, capture_output=True)
            enqueued += 50
    def drain():
        end = time.monotonic() + 120
        while len(counts()) < enqueued and time.monotonic() < end: time.sleep(0.5)
        time.sleep(3)
        return [number for number, count in counts().items() if count > 1]
    for _ in range(4):
        produce()
        if before := drain(): break
    plan = Process(['plan', '--apply', '--yes', '-p', cluster.numbered[1].port], 'log-plan', command=[a2])
    while plan.process.poll() is None: produce()
    first_cured = enqueued
    produce()
    after = [number for number in drain() if number >= first_cured]
    errors = [line for node in variables for line in open(f'log-worker-{node}') if re.search('CROSSKEYSPACE|TRYAGAIN|UNCERTAIN|NOQUORUM|ERR ', line)]
    lost = enqueued - len(counts())
    print(f'{name}: {len(before)} jobs ran twice; a2 plan exits with {plan.process.returncode}; '
          f'then {len(after)} ran twice, {lost} of {enqueued} lost, errors: {errors[:3]}', flush=True)
    return plan.process.returncode == 0 and not (after or lost or errors)


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument('a2', type=os.path.abspath)
parser.add_argument('applications', nargs='*')
parser.add_argument('--jobs', type=int, default=20_000)
parser.add_argument('--faults', action='store_true')
parser.add_argument('--cure', action='store_true')
arguments, status = parser.parse_intermixed_args(), 0
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
for name in arguments.applications or APPLICATIONS:
    folder = tempfile.mkdtemp(prefix=f'a2-{name}-')
    with contextlib.chdir(folder), cleanup:
        if arguments.cure: is_passed = cure(name, Regions(2, strong=''), arguments.a2)
        else: is_passed = run(name, Regions(), arguments.jobs, arguments.faults)
    if is_passed: shutil.rmtree(folder)
    else:
        print(f'{name}: the logs are in {folder}')
        status = 1
sys.exit(status)
