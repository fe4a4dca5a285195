import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '../../../../node/cli/command-line.ts'
import { Refusal, type RefusalName } from '../../../../src/errors.ts'
import { ADDRESS } from '../fake-fleet.ts'

describe('upstart doctor --peer', () => {
  let directory: string
  const at = (name: string) => join(directory, name)
  const upstart = async (refusal: Refusal | undefined, ...args: string[]) => {
    const said: string[] = []
    const say = (text: string): void => void said.push(text)
    const connect = () => Promise.reject(refusal)
    const code = await run(args, { connect, release: '1.2.3', terminal: { width: 0, out: say, error: say } as never })
    return { code, out: said.join('') }
  }
  const examine = (name: RefusalName, problem: string, fix?: string) =>
    upstart(new Refusal(name, problem, { fix }), 'doctor', '--root', at('root.json'), '--peer', ADDRESS)

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-doctor-'))
    await upstart(undefined, 'keygen', at('root'))
    await upstart(
      undefined,
      ...['root', 'new', '--root', at('root.pub'), '--sign', at('root'), '--out', at('root.json')]
    )
  })
  after(() => rm(directory, { recursive: true }))

  it('suggests checking the firewall if a peer does not respond', async () => {
    const silent = await examine('Unreachable', 'no answer', 'try another')
    assert.match(silent.out, /BAD .*no answer; try another\n.*firewall/s)
    assert.equal(silent.code, 1)
  })

  it('shows the fix from the refusal if a peer refuses', async () => {
    const refused = await examine('NotAdmitted', 'it has sent no ticket', 'give one')
    assert.match(refused.out, /BAD .*NotAdmitted: it has sent no ticket\n\s+fix: give one\n/s)
    assert.equal(refused.code, 1)
  })

  it('does not report a usage error as a finding', async () => {
    const { code, out } = await examine('Usage', '"1.2.3.4" is not an address')
    assert.deepEqual([code, /BAD/.test(out)], [2, false])
  })
})
