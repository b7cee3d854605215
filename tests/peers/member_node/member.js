// A consumer that prints its partitions, like tests/clients/group_member.py. Arguments: servers, group, topic.
const { Kafka } = require('kafkajs')

const [broker, groupId, topic] = process.argv.slice(2)
const logCreator = () => ({ log }) => console.error(log.message)
const consumer = new Kafka({ brokers: [broker], logCreator }).consumer({ groupId, sessionTimeout: 45000 })

consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
  const assigned = (payload.memberAssignment[topic] ?? []).map(partition => [topic, partition])
  console.log(JSON.stringify({ assigned }))
})
consumer.connect().then(() => consumer.subscribe({ topic })).then(() => consumer.run({ eachMessage: async () => {} }))
