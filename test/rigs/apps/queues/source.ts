/**
 * The repository of an application with three job queues, each of which is started in three ways. Every job first enqueues its
 * successor, so each worker is in the middle of a job whenever it is stopped.
 */
import { cpSync, globSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Project } from '../project.ts'

const HUEY = '2.6.0'

/** The shell line with which each tool works on a queue. */
const TOOLS: Record<string, (queue: string) => string> = {
  celery: (queue) => `python3 -m celery -A with_celery worker -c 1 -Q ${queue} --without-mingle --without-gossip`,
  rq: (queue) => `rq worker --url $REDIS_URL ${queue}`,
  huey: (queue) => `python3 -m huey.bin.huey_consumer with_huey.${queue}`
}
const WAYS = ['direct', 'script', 'pipe']

/** Each worker has a queue of the same name. */
export const WORKERS: readonly string[] = Object.keys(TOOLS).flatMap((tool) => WAYS.map((way) => `${tool}_${way}`))

const MODULES = {
  'job.py': `import os, socket, time, redis
URL = os.environ["REDIS_URL"]
store = redis.from_url(URL)
def run(queue, number, enqueue):
    store.rpush(f"begun:{queue}", number)
    store.set(f"name:{queue}", socket.gethostname() + " " + str(os.getpid()))
    if store.exists("closing"): store.set(f"last:{queue}", number)
    else: enqueue(queue, number + 1)
    time.sleep(5)
    print("finished", number, flush=True)
    store.rpush(f"finished:{queue}", number)
    store.set(f"setting:{queue}", open("edition").read() + " " + os.environ["TOKEN"])
`,
  'with_celery.py': `import celery, job
app = celery.Celery(broker=job.URL)
@app.task
def work(queue, number): job.run(queue, number, enqueue)
def enqueue(queue, number): work.apply_async((queue, number), queue=queue)
`,
  'with_rq.py': `import rq, job
def work(queue, number): job.run(queue, number, enqueue)
def enqueue(queue, number): rq.Queue(queue, connection=job.store).enqueue(work, queue, number)
`,
  'with_huey.py': `import huey, job
def work(queue, number): job.run(queue, number, enqueue)
def enqueue(queue, number): tasks[queue](queue, number)
tasks = {}
for name in ${JSON.stringify(WAYS.map((way) => `huey_${way}`))}:
    globals()[name] = huey.RedisHuey(name, url=job.URL)
    tasks[name] = globals()[name].task()(work)
`,
  'seed.py': `import importlib, sys
for queue in sys.argv[1:]: importlib.import_module("with_" + queue.split("_")[0]).enqueue(queue, 1)
`
}

/** Debian has no package of Huey, so the application ships it. */
async function addHuey(project: Project): Promise<void> {
  const cache = await project.cached(`huey-${HUEY}`, async (directory) => {
    await project.require('command -v micromamba', 'install micromamba, which fetches Huey from conda-forge')
    const flags = ['--yes', '--no-deps', '--channel', 'conda-forge', '--prefix', join(directory, 'prefix')]
    await project.run('micromamba', 'create', ...flags, `huey=${HUEY}`)
  })
  const [module] = globSync(join(cache, '**/huey/api.py'))
  cpSync(dirname(module!), project.path('huey'), { recursive: true })
}

export async function createSource(project: Project): Promise<void> {
  await project.require('python3 -c "import celery, rq"', 'run "apt-get install python3-celery python3-rq"')
  await addHuey(project)
  const processes = ['web: python3 -m http.server --bind 127.0.0.1 $PORT']
  for (const [tool, lineOf] of Object.entries(TOOLS)) {
    project.write({ [`${tool}.sh`]: `set -e\necho starting\n${lineOf(`${tool}_script`)}\n` })
    processes.push(
      `${tool}_direct: ${lineOf(`${tool}_direct`)}`,
      `${tool}_script: bash ${tool}.sh`,
      `${tool}_pipe: ${lineOf(`${tool}_pipe`)} 2>&1 | cat`
    )
  }
  project.write({ ...MODULES, Procfile: `${processes.join('\n')}\n`, '.gitignore': '.upstart\nupstart-fleet.yaml\n' })
}
