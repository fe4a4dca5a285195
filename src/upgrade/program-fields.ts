/**
 * The fields that programs have in common, whether they are objects, migrations or servers: the command, its files and its
 * environment variables (SPEC Y1).
 */
import { z } from 'zod'
import { filePathSchema } from './permissions.ts'

const MAX_ARGUMENTS = 64
const MAX_NAMED = 64
export const MAX_VARIABLES = 256

export const filesSchema = z
  .array(
    z
      .string()
      .max(200)
      .regex(/^\.\/[^\0]+$/, 'expected a path relative to upgrade.ts, like "./server.py"')
  )
  .max(MAX_NAMED)

export const commandSchema = z
  .array(
    z
      .string()
      .max(4000)
      .regex(/^[^\0]*$/)
  )
  .min(1, 'expected the name of the program, followed by its arguments')
  .max(MAX_ARGUMENTS)

const patternsSchema = z
  .array(
    z
      .string()
      .min(1)
      .max(200)
      .regex(/^(?!\/|\.\.(\/|$))[^\0]+$/, 'expected a pattern relative to upgrade.ts, like "service/**/*.map"')
  )
  .max(MAX_NAMED)

export const variableNameSchema = z.string().regex(/^[A-Za-z_]\w*$/, 'expected the name of an environment variable')

const environmentSchema = z.strictObject({
  file: filePathSchema,
  names: z.array(variableNameSchema).max(MAX_VARIABLES).default([])
})

export const transformProgramSchema = z.strictObject({
  command: commandSchema,
  files: filesSchema.default([]),
  exclude: patternsSchema.optional(),
  environment: environmentSchema.optional()
})
