import { mutator, observer } from 'upstart-peer'

export type Post = { from: string; room: string; text: string }

/** A real program passes its database here, such as an OrbitDB log. */
export const functionsOf = (posts: Post[]) => ({
  addPost: mutator((post: Post) => void posts.push(post)),
  listPosts: observer(() => posts)
})

export type Functions = ReturnType<typeof functionsOf>
