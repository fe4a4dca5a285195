/** The Redis server that holds the queues, and what the jobs have recorded in it. It listens on the loopback interface only. */
import { runProgram } from '../../../../node/base/os/processes.ts'
import { freePort } from '../../../harness/free-port.ts'
import type { Project } from '../project.ts'
import { startServer } from '../shop/servers.ts'
import { waitFor } from '../shop/shop.ts'
import { WORKERS } from './source.ts'

export class Broker {
  readonly url: string

  private constructor(port: number) {
    this.url = `redis://127.0.0.1:${port}`
  }

  static async start(project: Project, stack: AsyncDisposableStack): Promise<Broker> {
    await project.require('command -v redis-server', 'run "apt-get install redis-server"')
    const port = await freePort()
    const command = ['redis-server', '--bind', '127.0.0.1', '--port', String(port), '--save', '']
    startServer(stack, project.path('../redis.log'), command, { cwd: project.path('..') })
    const broker = new Broker(port)
    await waitFor('Redis accepts connections', () => broker.send('PING').then(Boolean, () => false))
    return broker
  }

  /** Returns the lines of the response. A missing value is an empty line. */
  async send(...command: string[]): Promise<string[]> {
    const { stdout } = await runProgram('redis-cli', ['-u', this.url, '--raw', ...command])
    return stdout.slice(0, -1).split('\n')
  }

  /** Returns one value for each worker. */
  readEach(what: 'name' | 'setting' | 'last'): Promise<string[]> {
    return this.send('MGET', ...WORKERS.map((worker) => `${what}:${worker}`))
  }

  /** Returns the numbers of a worker's jobs, once for each time that a job has reached the step. */
  async listJobs(worker: string, step: 'begun' | 'finished'): Promise<number[]> {
    return (await this.send('LRANGE', `${step}:${worker}`, '0', '-1')).filter(Boolean).map(Number)
  }
}
