import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 1,
  description: 'a chat',
  standIn: '../stand-in.ts',
  classes: { Chat: { object: './chat.ts', needs: { provided: ['addPost', 'listPosts'] } } }
})
