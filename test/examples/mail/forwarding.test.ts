/** Tests what happens to a new field when old code sends an entry to another peer. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import OldMailbox from '../../../examples/mail/v1/mailbox.ts'
import OldRelay from '../../../examples/mail/v1/relay.ts'
import Mailbox from '../../../examples/mail/v2/mailbox.ts'
import Relay from '../../../examples/mail/v2/relay.ts'
import { createTestGroup } from '../../../node/authoring/testing/index.ts'
import { nextForm } from '../../../node/library/forms/index.ts'

/** The usual way to add a field, which hides it from the old code. */
class HidingRelay extends Relay {
  static override form: any = nextForm(OldRelay, {
    'queue/': {
      from: ({ id, to, text }: any, last: any) => ({ id, to, body: text, subject: last?.subject ?? '' }),
      to: ({ id, to, body }: any) => ({ id, to, text: body })
    }
  })
}

describe('examples/mail: a relay of version 1 that sends on a mail of version 2', () => {
  beforeEach(() => mock.timers.enable({ apis: ['setInterval'] }))
  afterEach(() => mock.timers.reset())

  async function sendThrough(NewRelay: typeof Relay, isStoreUpgraded: boolean): Promise<unknown> {
    await using group = await createTestGroup({
      peers: 2,
      classes: {
        Relay: { object: OldRelay, upgrades: [{ object: NewRelay }] },
        Mailbox: { object: OldMailbox, upgrades: [{ object: Mailbox }] }
      }
    })
    const [relay, store] = group.peers
    if (isStoreUpgraded) await store!.upgrade('Mailbox')
    const to = `ann@${store!.peer}`
    await relay!.object('Relay', 2).send({ id: '1', to, body: 'At noon?', subject: 'Lunch' })
    mock.timers.tick(200)
    const { body, subject } = await store!.object('Mailbox', 2).receive(to, 0)
    return [body, subject]
  }

  it('drops a field that the form hides from it', async () => {
    assert.deepEqual(await sendThrough(HidingRelay, true), ['At noon?', undefined])
  })

  it('keeps a field that both conversions pass through, whichever version the mailbox runs', async () => {
    for (const isStoreUpgraded of [false, true])
      assert.deepEqual(await sendThrough(Relay, isStoreUpgraded), ['At noon?', 'Lunch'])
  })
})
