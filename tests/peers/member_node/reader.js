// Prints the records of some topics, like tests/peers/readers_go. Arguments: servers, isolation, TOPIC:LAST_OFFSET...
const { Kafka, logLevel } = require('kafkajs')

const [brokers, isolation, ...wanted] = process.argv.slice(2)
const lasts = new Map(wanted.map(each => each.split(':')))
const consumer = new Kafka({ brokers: brokers.split(','), logLevel: logLevel.NOTHING }).consumer({
  groupId: `kafkajs-${process.pid}`,
  readUncommitted: isolation !== 'read_committed',
  maxWaitTimeInMs: 200,
})

async function eachMessage({ topic, message }) {
  console.log(`${topic} ${message.offset} ${message.value}`)
  if (message.offset === lasts.get(topic)) lasts.delete(topic)
  if (!lasts.size) process.stdout.write('', () => process.exit())
}

consumer.connect()
  .then(() => consumer.subscribe({ topics: [...lasts.keys()], fromBeginning: true }))
  .then(() => consumer.run({ eachMessage }))
