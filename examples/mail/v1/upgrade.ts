import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 1,
  description: 'relays and mailboxes',
  classes: {
    Relay: { object: './relay.ts', hosts: { label: 'role=relay' } },
    Mailbox: { object: './mailbox.ts', hosts: { label: 'role=store' } }
  }
})
