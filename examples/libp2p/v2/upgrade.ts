import { defineUpgrade, immediately } from 'upstart-peer'

export default defineUpgrade({
  version: 2,
  description: 'a message begins with its room',
  standIn: '../stand-in.ts',
  classes: {
    Chat: {
      object: './chat.ts',
      needs: { provided: ['addPost', 'listPosts'] },
      changes: ['receive'],
      schedule: { when: immediately(), constraints: [] }
    }
  }
})
