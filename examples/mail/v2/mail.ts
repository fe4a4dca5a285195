import type { Mail as OldMail } from '../v1/mail.ts'

export type Mail = { id: string; to: string; body: string; subject?: string }

/** Both directions keep the other fields, so a relay of version 1 sends the subject on without knowing it. */
export const MAIL_RULE = {
  from: ({ text, ...others }: OldMail): Mail => ({ ...others, body: text }),
  to: ({ body, ...others }: Mail): OldMail => ({ ...others, text: body }),
  examples: {
    older: [{ id: '1', to: 'ann@store-1', text: 'Hello' }],
    newer: [{ id: '2', to: 'ann@store-1', body: 'Hello', subject: 'Lunch' }]
  }
}
