import assert from 'node:assert/strict'
import { guess } from './guessed.ts'

describe('the stop signals that init --app writes', () => {
  for (const [command, stopSignal] of [
    ['python3 manage.py run_huey 2>&1 | cat', 'SIGINT'],
    ['bin/jobs', 'SIGINT'],
    ['QUEUE=* bundle exec rake resque:work', 'SIGQUIT'],
    ['bundle exec shoryuken -R', 'SIGUSR1'],
    ['bundle exec rake resque:scheduler', undefined],
    ['sh celery.sh', undefined]
  ])
    it(`"${command}" gets ${stopSignal ?? 'none'}`, () => {
      const found = guess({
        Procfile: `web: gunicorn shop\njobs: ${command}\n`,
        'bin/jobs': '#!/bin/sh\ncd app && huey_consumer.py tasks.huey\n',
        'celery.sh': '# This replaces run_huey.\ncelery worker\n'
      })
      assert.deepEqual(
        [found.workers, found.stopSignal],
        [{ jobs: stopSignal ? { command, stopSignal } : command }, undefined]
      )
    })

  it('the web process gets its own', () => {
    assert.equal(guess({ Procfile: 'web: bundle exec unicorn -p $PORT' }).stopSignal, 'SIGQUIT')
  })

  it('a line with several programs gets a note instead', () => {
    const { stopSignal, notes } = guess({ Procfile: 'web: python manage.py run_huey & gunicorn shop' })
    assert.equal(stopSignal, undefined)
    assert.match(notes, /run_huey finishes its work only after SIGINT/)
  })
})
