import assert from 'node:assert/strict'
import { givenAsFile, written } from '../../../../node/peer/config/configuration-file.ts'
import { readConfiguration } from '../../../../node/peer/config/configuration-loader.ts'

async function read(notify: string) {
  const invocation = await readConfiguration(['--data', 'd', '--root', 'r', '--notify', notify])
  assert.ok('configuration' in invocation)
  return invocation
}

describe('the setting for notifications (SPEC C81)', () => {
  it('C81: the URL is never printed, quoted in an error, or written to a file that everyone can read', async () => {
    const { configuration, sources } = await read('https://chat.example/hooks/T0KEN')
    assert.doesNotMatch(written(configuration, sources), /T0KEN/)
    const isDiscreet = (error: Error): boolean => error.name === 'Usage' && !error.message.includes('T0KEN')
    assert.throws(() => givenAsFile(configuration, sources, null, false), isDiscreet)
    for (const wrong of ['chat.example/T0KEN', 'ftp://chat.example/T0KEN', 'https://[/T0KEN'])
      await assert.rejects(read(wrong), isDiscreet)
  })

  it('C81: the path of a file with the URL is an ordinary value', async () => {
    const { configuration, sources } = await read('/etc/upstart-peer/notify-url')
    for (const text of [written(configuration, sources), givenAsFile(configuration, sources, null, false)])
      assert.match(text, /^notify: \/etc\/upstart-peer\/notify-url/m)
  })
})
