/** A unit may be serving although its peer is down, so a command on its host gets no free turn (SPEC X35). */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TurnWish, takeHostTurn } from '../../../node/cli/local/host-turn.ts'
import { readRequest } from '../../../node/daemon/turns/turn-files.ts'
import { TURN_FILES } from '../../../node/store/data-directory.ts'

/** Returns the basis of the turn, or why there is none. @param hasPeer whether a peer grants the turn because its member is down */
async function take(hasPeer: boolean, changes: Partial<TurnWish> = {}): Promise<string> {
  const data = mkdtempSync(join(tmpdir(), 'upstart-turn-'))
  const waiting = (): void => {
    const { id } = readRequest(data)!
    if (hasPeer) writeFileSync(join(data, TURN_FILES.report), JSON.stringify({ seen: id, held: { id, basis: 'down' } }))
  }
  try {
    const turn = await takeHostTurn({
      ...{ data, purpose: 'maintenance', note: '', unlessLeader: false, isForced: false, waitMs: 50_000, waiting },
      listUnits: () => ['db.service'],
      ...changes
    })
    if ('basis' in turn) turn.end()
    assert.equal(readRequest(data), undefined)
    return 'basis' in turn ? turn.basis : turn.reason
  } finally {
    rmSync(data, { recursive: true })
  }
}

describe('a turn on a host whose member counts as down', function () {
  this.timeout(60_000)

  it('X35: is refused while the unit is active, whether the peer is down or cannot probe the server', async () => {
    const [withoutPeer, withPeer] = await Promise.all([take(false), take(true)])
    assert.match(withoutPeer, /^db\.service is running, but its peer is not/)
    assert.match(withPeer, /^db\.service is running, but the peer does not see it as a ready member/)
  })

  it('X35: is granted if the unit is down, if the command is forced, or if the work leaves the unit running', async () => {
    const cases: Partial<TurnWish>[] = [
      { listUnits: () => [] },
      { isForced: true },
      { isPeerOnly: true },
      { purpose: 'backup' }
    ]
    for (const changes of cases) assert.equal(await take(true, changes), 'down')
  })
})
