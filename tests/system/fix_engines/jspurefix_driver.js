// Usage: node jspurefix_driver.js DESCRIPTION. Sends each line of its input, such as 35=D|11=a|, and prints what happens.
require('reflect-metadata')
const readline = require('node:readline')
const { AsciiSession, EmptyLogFactory, SessionLauncher } = require('jspurefix')

// jspurefix takes objects, with the names and components of its dictionary.
function objectOf (tags) {
  const number = (tag) => tags[tag] && Number(tags[tag])
  return {
    ClOrdID: tags[11],
    OrigClOrdID: tags[41],
    Instrument: { Symbol: tags[55] },
    Side: tags[54],
    OrderQtyData: { OrderQty: number(38) },
    OrdType: tags[40],
    Price: number(44),
    TimeInForce: tags[59],
    TransactTime: new Date()
  }
}

function print (what, text) {
  console.log(`${what}|${text.replaceAll('\x01', '|')}`)
}

class Driver extends AsciiSession {
  checkMsgIntegrity = true // Validates each message against the dictionary.

  onReady () {
    console.log('logon')
    readline.createInterface({ input: process.stdin }).on('close', () => this.done()).on('line', (line) => {
      const tags = Object.fromEntries(line.split('|').map((field) => field.split('=')))
      this.send(tags[35], objectOf(tags))
    })
  }

  onApplicationMsg (_, view) { print('got', view.toBuffer().toString()) }
  onDecoded (kind, text) { if (/^[0-5A]$/.test(kind)) print('admin', text) }
  onEncoded (_, text) { print('sent', text) }
  onLogon () { return true }
  onStopped () {}
}

class Launcher extends SessionLauncher {
  makeFactory () { return { makeSession: (config) => new Driver(config) } }
}

new Launcher(JSON.parse(process.argv[2]), null, new EmptyLogFactory()).run().catch((error) => {
  console.error(error)
  process.exit(1)
})
