/** The recipient is an address such as `ann@store-1`, whose second part names the peer that has the mailbox. */
export type Mail = { id: string; to: string; text: string }
