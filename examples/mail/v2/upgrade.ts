import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 2,
  description: 'mail with a subject',
  classes: {
    Relay: { object: './relay.ts' },
    Mailbox: { object: './mailbox.ts' }
  }
})
