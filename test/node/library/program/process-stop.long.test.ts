/** Which processes the stop signal reaches, for the ways in which people start a forking worker (SPEC Y44). */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { toCommandWords, withPipeFailures } from '../../../../node/base/os/shell-line.ts'
import { Command } from '../../../../node/library/program/command.ts'
import { until } from '../../../harness/fleet.ts'
import { Place } from '../../peer/processes/fixture.ts'

const BOUND_MS = 30_000

/** It records each signal. Its child runs a job, which ends a moment after the first signal, and dies of any signal of its own. */
const WORKER = `#!/usr/bin/perl
sub note { open my $file, '>>', 'journal'; print $file "@_ " }
pipe my $asked, my $ask;
if (!fork) { close $ask; <$asked>; select undef, undef, undef, 0.3; note 'finished'; exit }
$SIG{$_} = sub { note $_[0]; close $ask } for qw(TERM INT QUIT USR1);
open my $file, '>', 'pid'; print $file $$; close $file;
note 'ready';
# Perl would miss a signal that arrives just before a blocking wait.
select undef, undef, undef, 0.02 until waitpid(-1, 1) > 0;
print "last words\\n";
`

const SCRIPTS = { start: './worker', direct: 'exec ./worker', nested: 'npm start' }

describe('the stop of a command', function () {
  this.timeout(3 * BOUND_MS)
  let place: Place
  beforeEach(function () {
    place = new Place()
    if (process.platform !== 'linux') this.skip() // lacks: proc, by which the processes are found
    if (!existsSync('/usr/bin/perl')) this.skip() // lacks: perl, which can fork
  })
  afterEach(() => place.remove())

  /** Returns what the processes have recorded after they were ready. */
  async function stop(line: string, script: string, signal: NodeJS.Signals = 'SIGTERM') {
    const cwd = place.directory
    const files = { worker: WORKER, 'start.sh': `${script}\n`, 'inner.sh': './worker\ntrue\n', journal: '' }
    for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text, { mode: 0o755 })
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ scripts: SCRIPTS }))
    const read = (): string => readFileSync(join(cwd, 'journal'), 'utf8')
    const words = withPipeFailures(toCommandWords(line))
    const findOrphans = (): number[] =>
      existsSync(join(cwd, 'orphan')) ? [Number(readFileSync(join(cwd, 'orphan')))] : []
    const command = await Command.start({
      words,
      cwd,
      findOrphans,
      env: { PATH: process.env['PATH']!, HOME: cwd, npm_config_update_notifier: 'false' },
      said: () => undefined
    })
    await until('the worker is ready', () => read().includes('ready'), BOUND_MS)
    const { exit, killed } = await command.stop(signal, BOUND_MS)
    assert.deepEqual([exit.cause === 'timeout', killed], [false, []], read())
    return read().replace('ready', '').trim()
  }

  for (const name of ['TERM', 'INT', 'QUIT'] as const)
    it(`Y44: SIG${name} reaches the writer of a pipe, and its reader gets the time to finish`, async () => {
      const journal = await stop(
        './worker 2>&1 | sh start.sh',
        'all=$(cat); sleep 0.2; echo $all >> journal',
        `SIG${name}`
      )
      assert.equal(journal, `${name} finished last words`)
    })

  for (const shell of ['sh', 'bash']) {
    const line = `${shell} start.sh`
    for (const script of [
      './worker; true',
      './worker | cat | cat',
      './worker & wait',
      `${shell} inner.sh; true`,
      'trap true EXIT; ./worker',
      'trap exit TERM INT QUIT; ./worker | cat',
      'trap exit TERM INT QUIT; sh inner.sh',
      'trap exit TERM INT QUIT; ./worker & wait',
      `trap '' TERM INT QUIT; ./worker; true`
    ])
      it(`Y44: only the worker of ${shell}'s "${script}" gets the signal, once`, async () => {
        for (const name of ['TERM', 'INT', 'QUIT'] as const)
          assert.equal(await stop(line, script, `SIG${name}`), `${name} finished`)
      })

    for (const trap of ['true', 'trap true EXIT', `trap '' TERM`])
      it(`Y44: ${shell}'s loop after "${trap}" does not keep the worker running`, async () => {
        for (const name of ['TERM', 'INT'] as const)
          assert.ok(
            (await stop(line, `${trap}; while true; do ./worker; done`, `SIG${name}`)).startsWith(`${name} finished`)
          )
      })

    it(`Y44: ${shell} runs its trap after the worker has finished`, async () => {
      assert.equal(await stop(line, `trap 'echo saved >> journal; exit' INT; ./worker`, 'SIGINT'), 'INT finished saved')
    })

    it(`Y44: a worker below another script gets no second signal after ${shell}'s trap`, async () => {
      assert.equal(await stop(line, `trap 'read pid < pid; kill -INT $pid' TERM; sh inner.sh & wait`), 'INT finished')
    })

    for (const trap of ['kill -INT $!', 'kill -INT $!; wait', 'sleep 0.5; kill -INT $!; wait'])
      it(`Y44: the worker gets no second signal after ${shell}'s trap "${trap}"`, async () => {
        assert.equal(await stop(line, `trap '${trap}' TERM; ./worker & wait`), 'INT finished')
      })

    it(`Y44: a worker that is written for ${shell} finishes its command`, async () => {
      const job = `sh -c 'echo ready >> journal; sleep 0.5 && echo finished >> journal'`
      assert.match(await stop(line, `trap exit TERM; while true; do ${job}; done`), /finished$/)
    })
  }

  for (const line of ['npm start', 'npm run direct', 'npm run nested | cat', 'node --run start', 'sh start.sh'])
    for (const name of ['TERM', 'INT', 'QUIT', 'USR1'] as const)
      it(`Y44: SIG${name} passes the package manager of "${line}", and arrives once`, async () => {
        assert.equal(await stop(line, 'trap exit TERM INT QUIT USR1; npm start', `SIG${name}`), `${name} finished`)
      })

  it('Y44: a worker below a package manager gets no second signal after a trap', async () => {
    assert.equal(
      await stop('sh start.sh', `trap 'read pid < pid; kill -INT $pid' TERM; npm start & wait`),
      'INT finished'
    )
  })

  it('Y44: a later job of a shell is not interrupted, although it has a handler', async () => {
    const job = `perl -e '$| = 1; $SIG{TERM} = sub { exit }; print "ready"; sleep 1; print "finished"' >> journal`
    assert.match(await stop('sh start.sh', `trap exit TERM; sleep 8; while true; do ${job}; done`), /finished$/)
  })

  it('Y44: a helper that a job has detached is stopped only after the worker', async () => {
    const helper = `$SIG{TERM} = sub { system "echo helper >> journal"; exit }; system "echo $$ > orphan"; sleep 60`
    const detach = `sleep 1; if (!fork) { exit if fork; ${helper}; exit } wait; sleep 1 until -s "orphan"`
    assert.equal(await stop('sh start.sh', `perl -e '${detach}; exec "./worker"'; true`), 'TERM finished helper')
  })

  it('Y44: a worker whose launcher dies of the signal gets it next', async () => {
    assert.equal(await stop(`perl -e 'system "sh inner.sh"'`, ''), 'TERM finished')
  })

  it('Y44: a reader that ignores the end of its input gets the signal before it would be killed', async () => {
    assert.equal(await stop('sleep 60 | ./worker', ''), 'TERM finished')
  })
})
