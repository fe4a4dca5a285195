/** SPEC H5, D34: an object runs PostgreSQL and nginx in the background, started as their packages start them. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, readlinkSync } from 'node:fs'
import { basename, join } from 'node:path'
import { isStopped, processIds, unlessUnreadable } from '../../../../node/base/os/processes.ts'
import { endSurvivors, ProcessRecords } from '../../../../node/peer/processes/orphans.ts'
import { markOfHost } from '../../../../node/peer/processes/process-mark.ts'
import { ProcessFamily } from '../../../../node/peer/processes/resource-limits.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { pauseObjects } from '../../../../node/platform/backups/paused-objects.ts'
import { moduleOf, Place, until } from '../../peer/processes/fixture.ts'
import { linkOf, METHODS } from './fixture.ts'

/** Neither service will run as root. */
const NOBODY = { uid: 65_534, gid: 65_534 }

const SERVICES = {
  postgres: {
    programs: 'ls /usr/lib/postgresql/*/bin/postgres',
    atLeast: 7,
    // Start a session that writes forever, in addition to the server's usual processes.
    start: `
      PATH="$PATH:$(echo /usr/lib/postgresql/*/bin | cut -d' ' -f1)"
      cd "$UPSTART_STATE"
      initdb --no-sync --auth trust --username test db
      pg_ctl -D db -l log -w -o "-k $TMPDIR -c listen_addresses= -c fsync=off" start
      psql="psql -h $TMPDIR -U test postgres"
      $psql -c 'create table written (n int)'
      $psql -c 'do $$ begin loop insert into written values (1); commit; end loop; end $$' &`
  },
  nginx: {
    programs: 'PATH="$PATH:/usr/sbin" command -v nginx',
    atLeast: 5,
    start: `
      cat > nginx.conf <<END
        daemon on; worker_processes 4; pid $TMPDIR/nginx.pid; error_log $UPSTART_STATE/errors;
        events {}
        http {
          access_log $UPSTART_STATE/requests; client_body_temp_path $TMPDIR/body; proxy_temp_path $TMPDIR/proxy;
          fastcgi_temp_path $TMPDIR/fastcgi; uwsgi_temp_path $TMPDIR/uwsgi; scgi_temp_path $TMPDIR/scgi;
          server { listen unix:$TMPDIR/nginx.sock; return 200; }
        }
END
      /usr/sbin/nginx -e "$UPSTART_STATE/errors" -c "$PWD/nginx.conf"`
  }
} as const

for (const [name, { programs, start, atLeast }] of Object.entries(SERVICES))
  for (const sandbox of ['none', 'bwrap'] as const)
    describe(`${name} in the background of an object, sandbox ${sandbox} @long`, function () {
      this.timeout(120_000)
      let place: Place
      let daemon: ChildProcess

      before(async function () {
        if (spawnSync('sh', ['-c', programs]).status !== 0) this.skip() // lacks: PostgreSQL or nginx
        if (sandbox === 'bwrap' && (await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
        const user = process.getuid?.() === 0 ? NOBODY : undefined
        if (spawnSync(process.execPath, [moduleOf('host/register')], user).status !== 0) this.skip() // lacks: a checkout that other users may read
        place = new Place()
        const script = `( ${start}\n) >"$UPSTART_STATE/output" 2>&1; exec node ./server.js`
        const link = await linkOf(place, { command: ['sh', '-c', script], files: ['./server.ts'], methods: METHODS })
        const plan = { ...place.plan(1, link), attemptDirectory: join(place.directory, 'objects/Value/1') }
        const options = {
          directory: join(place.directory, 'host'),
          codeDirectories: [join(place.directory, 'bundle')],
          sandbox
        }
        if (user !== undefined) chownSync(place.directory, user.uid, user.gid)
        daemon = spawn(process.execPath, [moduleOf('program/host'), JSON.stringify({ options, plan })], {
          ...user,
          stdio: ['pipe', 'pipe', 'inherit']
        })
        await Promise.race([once(daemon.stdout!, 'data'), once(daemon, 'exit')])
        await until('all run', () => running().length >= atLeast)
      })
      after(async () => {
        if (daemon?.kill('SIGKILL')) await once(daemon, 'exit')
        if (place === undefined) return
        await endSurvivors(join(place.directory, 'host'))
        place.remove()
      })

      /** Finds the processes by program and directory, independently of the method that the host uses. */
      const running = () =>
        processIds().filter((pid) => {
          const linkTo = (link: string) => unlessUnreadable(() => readlinkSync(`/proc/${pid}/${link}`)) ?? ''
          return basename(linkTo('exe')) === name && linkTo('cwd').startsWith(place.directory)
        })

      it('D34 a backup pauses all of its processes', async () => {
        const pause = await pauseObjects(place.directory)
        assert.deepEqual(
          running().filter((pid) => !isStopped(pid)),
          []
        )
        assert.equal(await pause.isWhole(), true)
        await pause.end()
        await until('it goes on', () => running().every((pid) => !isStopped(pid)))
      })

      it('all of its processes count towards the resource limits', async () => {
        const directory = join(place.directory, 'host')
        const [leader] = await new ProcessRecords(join(directory, 'processes')).running()
        const family = new ProcessFamily(leader!, markOfHost(directory))
        await family.update()
        const members = family.members()
        assert.deepEqual(
          running().filter((pid) => !members.includes(pid)),
          []
        )
      })

      it('all of its processes exit when the object stops', async () => {
        daemon.stdin!.write('stop')
        await once(daemon.stdout!, 'data')
        assert.deepEqual(running(), [])
      })
    })
