/** Returns the path in a bundle of the type declarations for a class. */
export const typesFile = (className: string): string => `${className}.d.ts`
