/** Finds the commands in a clause of a fix, so that the dashboard can format them as code. */

/** A quoted command ends at its closing quote. Any other command ends where the sentence goes on. */
const COMMAND = /((?<=")upstart(?:-peer)? [^"]*|\bupstart(?:-peer)? [a-z-].*?(?=, then |, or |\)|$))/

/** Returns the parts of the clause in order. The parts with odd indexes are commands. */
export const splitAtCommands = (clause: string): string[] => clause.split(COMMAND)
