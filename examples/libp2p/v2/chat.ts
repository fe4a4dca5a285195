import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/chat.ts'

export default class Chat extends Former {
  static form = nextForm(Former, {})

  override parse(message: string) {
    const [, room, text] = /^#(\w+) (.*)$/s.exec(message) ?? []
    return room === undefined || text === undefined ? undefined : { room, text }
  }
}
