// compile.mjs COMPILER OUT LIBRARIES: compiles the Gleam examples and pages of the tree in the working directory with its packages.
// It leaves their Erlang in OUT/erl, and OUT/blocks.term as test/gleam/compile.mjs does.
import fs from 'node:fs'
import path from 'node:path'
import { blocksTerm, pageBlocks } from '../gleam/blocks.mjs'
import { program } from '../gleam/compiler.mjs'
import { exampleProjects, modules } from '../gleam/source.mjs'

const [compiler, out, libraries] = process.argv.slice(2)
const docs = pageBlocks()
const programs = [...exampleProjects().flat(), ...docs]
const { files, error } = program(compiler, out, libraries)([...modules('erl/src'), ...modules('erl/durable/src'), ...programs])
if (!files) {
  console.error(`a program of the last release does not compile:\n${error}`)
  process.exit(1)
}

const wanted = new Set(programs.map(({ name }) => `${name.replaceAll('/', '@')}.erl`))
fs.mkdirSync(path.join(out, 'erl'))
for (const [name, text] of files) if (wanted.has(name)) fs.writeFileSync(path.join(out, 'erl', name), text)
fs.writeFileSync(path.join(out, 'blocks.term'), blocksTerm(docs))
