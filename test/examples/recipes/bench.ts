/**
 * A host for one test of a shipped recipe, in namespaces of its own. It sees the programs of `scripts/servers` in /usr, and has its own
 * /etc and working directory, so the hooks run unchanged. A stand-in for `systemctl` prints the file `unit`.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { findRecipe } from '../../../node/authoring/scaffold/unit-recipes.ts'
import { commandWords } from '../../../node/platform/servers/sandbox/hook.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import type { HookName } from '../../../src/upgrade/server-recipe.ts'
import { fetchPrograms } from '../servers/site.ts'

const NAMESPACES = ['--mount', '--net', '--pid', '--fork', '--kill-child', '--mount-proc', '--propagation', 'private']
export const WORK = '/run/work'
const PATH = `${WORK}/bin:/usr/sbin:/usr/bin:/sbin:/bin`
const NOBODY = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups']
const AWAIT = 'await() { for try in $(seq 1200); do "$@" >/dev/null 2>&1 && return; sleep 0.05; done; "$@"; }'

const prepare = (programs: string | undefined): string => `ip link set lo up
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /tmp
mkdir -p ${WORK}/bin /run/etc /run/scratch /run/postgresql
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/scratch /etc
${programs === undefined ? '' : `mount -t overlay overlay -o lowerdir=${programs}/usr:/usr /usr`}
printf '#!/bin/sh\\ncat ${WORK}/unit\\n' >${WORK}/bin/systemctl
chmod +x ${WORK}/bin/systemctl
rm -rf /etc/default/etcd /etc/postgresql /etc/zookeeper /etc/mysql /etc/patroni
mkdir /etc/postgresql /etc/zookeeper /etc/mysql /etc/patroni
chown -R nobody ${WORK} /run/postgresql /etc/default /etc/postgresql /etc/zookeeper /etc/mysql /etc/patroni
echo ready
exec cat`

export class Bench {
  readonly #holder: ChildProcess
  readonly #unit: string

  private constructor(holder: ChildProcess, unit: string) {
    this.#holder = holder
    this.#unit = unit
  }

  /** Returns undefined if this machine cannot provide the namespaces or the programs. */
  static async open(unit: string, program?: string): Promise<Bench | undefined> {
    if (process.getuid?.() !== 0 || spawnSync('unshare', [...NAMESPACES, 'ip', 'link']).status !== 0) return undefined
    const programs = program === undefined ? {} : await fetchPrograms([program])
    if (programs === undefined) return undefined
    const script = prepare(Object.values(programs)[0])
    const holder = spawn('unshare', [...NAMESPACES, 'sh', '-ec', script], { stdio: ['pipe', 'pipe', 'inherit'] })
    const [first] = await Promise.race([once(holder.stdout, 'data'), once(holder, 'exit')])
    assert.equal(String(first), 'ready\n')
    return new Bench(holder, unit)
  }

  /** All processes end with the first process of their namespace. */
  async close(): Promise<void> {
    this.#holder.stdin!.end()
    await once(this.#holder, 'exit')
  }

  #exec(script: string, variables: Record<string, string> = {}): { code: number | null; said: string } {
    const { pid } = this.#holder
    const enter = ['--mount', '--net', `--pid=/proc/${pid}/ns/pid_for_children`, `--target=${pid}`]
    const shell = ['bash', '-ec', `exec 2>&1; cd ${WORK}; ${AWAIT}\n${script}`]
    const env = { PATH, LANG: 'C.UTF-8', ...variables }
    const { status, stdout } = spawnSync('nsenter', [...enter, ...NOBODY, ...shell], { env, encoding: 'utf8' })
    return { code: status, said: stdout.trim() }
  }

  /** Runs commands as the server's account. `await COMMAND` repeats a command until it succeeds. */
  run(...commands: string[]): string {
    const { code, said } = this.#exec(commands.join('\n'))
    assert.equal(code, 0, said)
    return said
  }

  hook(name: HookName, variables?: Record<string, string>): { code: number | null; said: string } {
    const { hooks } = findRecipe(this.#unit, ['libgalera_smm.so'])!
    return this.#exec(quoteWords(commandWords(hooks[name]!)), variables)
  }

  assertAgrees(variables?: Record<string, string>): void {
    const { code, said } = this.hook('beforeStop', variables)
    assert.equal(code, 0, said)
  }

  assertRefuses(cause: RegExp, variables?: Record<string, string>): void {
    const { code, said } = this.hook('beforeStop', variables)
    assert.match(said, cause)
    assert.equal(code, 1)
    assert.equal(this.hook('afterAbort').code, 0)
  }

  /** Checks that the hook refuses while a file has these additional lines, and agrees without them. */
  assertRefusesWith(file: string, lines: string, cause: RegExp): void {
    this.run(`cp ${file} saved`, `${quoteWords(['echo', lines])} >>${file}`)
    try {
      this.assertRefuses(cause)
    } finally {
      this.run(`cat saved >${file}`)
    }
    this.assertAgrees()
  }
}

/** Opens a bench for all tests of a suite, and runs the commands that start its server. */
export function benchOfSuite(unit: string, program: string | undefined, ...commands: string[]): () => Bench {
  let bench: Bench | undefined
  before(async function () {
    bench = await Bench.open(unit, program)
    if (bench === undefined) return this.skip() // lacks: root, namespaces, or the programs of scripts/servers
    bench.run('touch unit', ...commands)
  })
  after(() => bench?.close())
  return () => bench!
}
