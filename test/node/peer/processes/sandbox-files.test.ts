/** Tests the file system that sandboxed code sees (SPEC H9). */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, lstatSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { hostname, userInfo } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { ROOT_MARK } from '../../../../node/peer/process-protocol/root-mark.ts'
import { EtcCopies } from '../../../../node/peer/processes/etc-copies.ts'
import { ProcessRecords } from '../../../../node/peer/processes/orphans.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { commandLine, type Reach, trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { ServerTemporaries } from '../../../../node/peer/processes/server-temporaries.ts'
import { findRecreated, RootWatch } from '../../../../node/peer/processes/volatile-files.ts'
import { caller, links, Place, until, World } from './fixture.ts'

const { bwrap } = await trySandbox()

describe('host, files in the sandbox', function () {
  this.timeout(60_000)
  let place: Place
  let etc: EtcCopies
  const shells: ChildProcess[] = []
  const at = (...path: string[]): string => join(place.directory, ...path)

  beforeEach(function () {
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    place = new Place()
    for (const name of ['etc', 'work', 'state']) mkdirSync(at(name))
    etc = new EtcCopies(at('copies'), at('etc'))
    etc.update()
  })
  afterEach(async () => {
    if (bwrap === null) return
    for (const shell of shells.splice(0)) {
      shell.stdin!.end()
      await once(shell, 'exit')
    }
    etc.close()
    place.remove()
  })

  /** Starts a shell in the sandbox. `run` returns the output of a command, with its lines joined by spaces. */
  function startShell(more: Partial<Reach> = {}): { pid: number; run(script: string): Promise<string> } {
    const reach = { readable: [], writable: [at('state')], network: false, etcDirectory: etc.directory, ...more }
    const { command, args } = commandLine(bwrap!, { ...reach, workDirectory: at('work') }, [])
    const shell = spawn(command, [...args.slice(0, args.indexOf('--')), 'sh'], {
      env: {},
      stdio: ['pipe', 'pipe', 'inherit']
    })
    shells.push(shell)
    const lines = createInterface(shell.stdout)[Symbol.asyncIterator]()
    return {
      pid: shell.pid!,
      run: async (script) => {
        shell.stdin.write(`echo $( (${script}) 2>&1 )\n`)
        return (await lines.next()).value ?? assert.fail('the shell has exited')
      }
    }
  }

  it('H9 on a read-only root, only the state and the temporary directories can be written', async () => {
    const { run } = startShell({ hasReadOnlyRoot: true })
    for (const path of ['/data', '/var/lib/db', '/etc/db', '/dev/db'])
      assert.match(await run(`mkdir -p ${path}`), /Read-only file system/, path)
    for (const path of [at('state'), '/tmp', '/var/tmp', '/run', '/var/run', '/dev/shm'])
      assert.equal(await run(`echo kept > ${path}/file && cat ${path}/file`), 'kept', path)
    assert.equal(await run('echo lost > /dev/null'), '')
    assert.match(await run('cat /etc/hosts'), new RegExp(`localhost .* ${hostname()}$`))
  })

  it('H9 the root is read-only for newly packed code, and other code is reported if it writes there', async () => {
    const host = new ProcessHost({ directory: at('host'), sandbox: 'bwrap' })
    const write = async (attempt: number, mark: string): Promise<string> => {
      const module = at('state', `${attempt}.mjs`)
      const methods = { write: { kind: 'mutator' as const } }
      const code = `import { writeFileSync } from 'node:fs'
export default class { write() { try { writeFileSync('/db', 'x'); return 'written' } catch (error) { return error.code } } }`
      writeFileSync(module, mark + code)
      const link = { ...links.register, module, interface: { methods, calls: {} } }
      const object = await host.warm(place.plan(attempt, link), new World())
      await object.start()
      object.serve()
      return await caller(object)(1, 'write')
    }
    try {
      assert.equal(await write(1, ROOT_MARK), 'EROFS')
      assert.deepEqual(host.volatileFiles(), [])
      assert.equal(await write(2, ''), 'written')
      const [found, ...others] = host.volatileFiles()
      assert.deepEqual([found?.object, found?.paths, others], ['object', ['/db'], []])
      assert.equal(readFileSync(`/proc/${found!.pid}/root/db`, 'utf8'), 'x')
    } finally {
      await host.close()
    }
    assert.deepEqual(host.volatileFiles(), [])
  })

  it('H9 /var/tmp lasts through the versions of an object, and neither another object nor a trial sees it', async () => {
    const host = new ProcessHost({ directory: at('host'), sandbox: 'bwrap', varTmpDirectory: at('var-tmp') })
    const append = async (attempt: number, more: object = {}): Promise<string> => {
      const module = at('state', `${attempt}.mjs`)
      const code = `import { appendFileSync, readFileSync } from 'node:fs'
export default class { write() { appendFileSync('/var/tmp/a', '${attempt}'); return readFileSync('/var/tmp/a', 'utf8') } }`
      writeFileSync(module, ROOT_MARK + code)
      const link = {
        ...links.register,
        module,
        interface: { methods: { write: { kind: 'mutator' as const } }, calls: {} }
      }
      const object = await host.warm({ ...place.plan(attempt, link), ...more }, new World())
      await object.start()
      object.serve()
      return await caller(object)(1, 'write').finally(() => object.kill())
    }
    try {
      const seen = [await append(1), await append(2, { isTrial: true }), await append(3, { object: 'other' })]
      assert.deepEqual([...seen, await append(4)], ['1', '2', '3', '14'])
    } finally {
      await host.close()
    }
  })

  it('H9 temporary files and mounted files are not reported, and a report ends when its files are deleted', async () => {
    const { pid, run } = startShell()
    const watch = new RootWatch('Db', pid)
    await run(`mkdir -p /run /var/tmp /var/lib/db; touch /tmp/a /run/a /var/tmp/a /etc/hosts ${at('state/a')}`)
    assert.equal(watch.poll(), undefined)
    await run('touch /var/lib/db/keys')
    assert.deepEqual(watch.poll()?.paths, ['/var/lib/db/keys'])
    await run('rm /var/lib/db/keys')
    assert.equal(watch.poll(), undefined)
  })

  it('finds an old data path that was created anew, but not one that leads to a mounted file', async () => {
    mkdirSync(at('old'))
    writeFileSync(at('old/db.conf'), '')
    const { pid, run } = startShell({ readable: [at('old/db.conf')] })
    await new ProcessRecords(at('host/processes')).add(pid)
    const find = () => findRecreated(at('host'), [at('old'), '/var/lib/db', '/srv/db'])
    await run(`mkdir -p /var/lib/other /srv; ln -s ${at('state')} /srv/db; touch ${at('state/keys')}`)
    assert.equal(await find(), undefined)
    await run('mkdir /var/lib/db')
    assert.equal(await find(), '/var/lib/db')
    await run(`touch ${at('old/keys')}`)
    assert.equal(await find(), at('old/keys'))
  })

  it('H9 a running process sees files of /etc that are created, replaced and deleted, but no others', async () => {
    writeFileSync(at('etc/hosts'), '127.0.0.2 member')
    writeFileSync(at('etc/db.env'), 'PASSWORD=secret')
    etc.update()
    const online = startShell({ network: true, readable: ['/etc/hosts'] })
    const offline = startShell()
    assert.equal(await online.run('cat /etc/hosts'), '127.0.0.2 member')
    writeFileSync(at('etc/hosts.new'), '127.0.0.3 member')
    renameSync(at('etc/hosts.new'), at('etc/hosts'))
    await until('the replaced file is seen', async () => (await online.run('cat /etc/hosts')) === '127.0.0.3 member')
    writeFileSync(at('etc/services'), 'db 1/tcp')
    etc.update()
    assert.equal(await offline.run('cat /etc/services'), 'db 1/tcp')
    rmSync(at('etc/services'))
    etc.update()
    assert.match(await offline.run('cat /etc/services'), /No such file/)
    assert.equal(await online.run('find /etc -name db.env'), '')
    assert.equal(await offline.run('grep -rs member /etc/.[a-z]* /etc/hosts'), '')
    assert.match(await online.run('echo > /etc/hosts'), /Read-only file system/)
  })

  it('H9 a process can look up its user, its time zone and its mounts', async () => {
    const { run } = startShell()
    assert.equal(await run('id -un'), userInfo().username, 'although the copied passwd file does not exist')
    assert.equal(await run('grep -c "^proc /proc " /etc/mtab'), '1')
    if (lstatSync('/etc/localtime', { throwIfNoEntry: false })?.isSymbolicLink() === true)
      assert.equal(
        await run('readlink /etc/localtime'),
        spawnSync('readlink', ['/etc/localtime']).stdout.toString().trim()
      )
  })

  it("H9 a server reads the memory limit of the peer's control group", async function () {
    const groups = readFileSync('/proc/self/cgroup', 'utf8')
    const first = /^\d+:memory:(.*)$/m.exec(groups)?.[1]
    const second = /^0::(.*)$/m.exec(groups)?.[1]
    const [top, name] =
      first === undefined ? ['/sys/fs/cgroup', 'memory.max'] : ['/sys/fs/cgroup/memory', 'memory.limit_in_bytes']
    const own = join(top, first ?? second ?? '', name)
    if (!existsSync(own)) return this.skip() // lacks: a memory cgroup
    assert.equal(await startShell({ seesHardware: true }).run(`cat ${top}/${name}`), readFileSync(own, 'utf8').trim())
  })

  it('X2 the temporary directories of a server are shared with hooks, and deleted after their last user', async () => {
    const temporaries = new ServerTemporaries(at('host'))
    const [server, hooks, next] = [1, 1, 2].map((version) => temporaries.acquire('Db', version))
    const start = (held: typeof server) => startShell({ hasReadOnlyRoot: true, temporaryDirectory: held!.directory })
    await start(server).run('echo 1 > /tmp/socket; echo 2 > /var/run/socket')
    assert.equal(await start(hooks).run('cat /tmp/socket /run/socket'), '1 2')
    assert.match(await start(next).run('cat /tmp/socket'), /No such file/)
    await server!.release()
    const restarted = temporaries.acquire('Db', 1)
    assert.equal(restarted.directory, hooks!.directory)
    await Promise.all([hooks!.release(), restarted.release()])
    assert.equal(existsSync(hooks!.directory), false)
  })
})
