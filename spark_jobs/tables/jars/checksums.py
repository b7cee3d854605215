"""The SHA-256 of every jar that a job may download, by Maven coordinates."""

SHA256 = {
    "io.delta:delta-spark_4.0_2.13:4.4.1": ("d0766b4b0ace348dca7a5851418767e1eea170c7303c4771cda2934f49627ce8"),
    "io.delta:delta-spark_4.1_2.13:4.4.1": ("ef0e152d6f43a22a4fed7b65a1b7508cee1e20a70f7d301fb53c6a9225e1b979"),
    "io.delta:delta-spark_4.2_2.13:4.4.1": ("2b1d2cd411bf0bbced64b96fe621f8ffce7bb6e394c8064ab783fc6edce449be"),
    "io.delta:delta-spark_4.3_2.13:4.5.0": ("2b764b00df8992ed9443aa7bd2a22c8de3ac09678ffa5b64875fa5f7fbbe8f14"),
    "io.delta:delta-storage:4.4.1": ("f585818d646cb3625b305270ec24f3e6f0b6ea63ed9bac1ae8f340f8faaeae8f"),
    "io.delta:delta-kernel-api:4.4.1": ("19c93b5e6740bb3001d3deca0b8c3fa5470197c520ffa36ffa58df98e91ae459"),
    "io.delta:delta-kernel-defaults:4.4.1": ("329995bbc9b2e5d74a9a7c9e968574c1e438bbb183aaf1b2c629a87ce8558fe2"),
    "io.delta:delta-kernel-unitycatalog:4.4.1": ("4d92b9248f8a5f9b3043fea2bb7666f0db26f5491e279c30868280be35450368"),
    "io.delta:delta-storage:4.5.0": ("995fb0ddb2b4bcbde287abe5094d75fb460df5b3e343e2a7bb2accd6b838a25e"),
    "io.delta:delta-kernel-api:4.5.0": ("d691474c217718b14bcfcbd9c9dea93fea5f42dff8b660db9a523dcff5c9488f"),
    "io.delta:delta-kernel-defaults:4.5.0": ("bce0b1bd18f23084608814d0ad899abc1d8665a31e878796d12339a486c05514"),
    "io.delta:delta-kernel-unitycatalog:4.5.0": ("0ac854e2f09da48419b2852c56cd850fa70d8776fd45693b8174a95eb79f8044"),
    "org.apache.iceberg:iceberg-spark-runtime-4.0_2.13:1.12.0": (
        "3f50e93e8ed322ae0da0e380f1b6c27116404329c62e55f0586697b1b8378306"
    ),
    "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0": (
        "3123c3798af642dd537230923548e013ef41cc28b6626e5225808cf5670a0f82"
    ),
    "org.apache.hadoop:hadoop-aws:3.4.1": ("01334a07e179cae2b7e251f24857f11e3759108c9d6a79dcbe362a4295227da2"),
    "org.apache.hadoop:hadoop-aws:3.4.2": ("d2d24e6b715b5656b9d238bf13b6682a07e2004dd36aad74a73aeb854319f4d9"),
    "org.apache.hadoop:hadoop-aws:3.5.0": ("66bd9eefb938b1a1657487324b63c13df2d8b17164a1dd24e0ef37b905bc5baa"),
    "software.amazon.awssdk:bundle:2.24.6": ("890bf9f2a80488f7a8aa8277d64d13a9ea3a3cdff8607ef3b63a878d8b467b41"),
    "software.amazon.awssdk:bundle:2.29.52": ("62638f33045690c6bc5e496b54b0b2e89a9ad38cbedacdf6e017fea6bc85f55c"),
    "software.amazon.awssdk:bundle:2.35.4": ("db4b55f24ad1b4e70f17eb1717a4de76a8dadc5a27d764be7c44ff67b2c1c677"),
    "software.amazon.s3.analyticsaccelerator:analyticsaccelerator-s3:1.2.1": (
        "11029552e37408e41e689b20150f4b372e0b4f232de321ccafd0fcf443cdfb5a"
    ),
    "software.amazon.s3.analyticsaccelerator:analyticsaccelerator-s3:1.3.1": (
        "4959a9747cbb479c73c3ffbcd479bee5b014f8b2880994585a8693fb9d24675e"
    ),
}
